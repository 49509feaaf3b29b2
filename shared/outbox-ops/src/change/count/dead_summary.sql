-- outbox.dead_summary
-- Count the dead messages of a selection, per destination and code.
--   $1 bigint[] ids, and $2 jsonb filters: see selection.sql
--   $3 boolean  whether to count the types too
-- Returns destination, code (NULL if they have none), n_messages and oldest_dead_seconds, in no order. The column types is about the
-- whole selection, and is the same in every row. Without $3 it is NULL.
-- Uses message_dead_idx, or message_pkey for ids.
WITH counted AS MATERIALIZED (
    -- The concatenation hides the index's order from the planner, which might otherwise sort each destination's messages.
    SELECT m.destination || '' AS destination, m.last_error_code AS code, CASE WHEN $3::boolean THEN m.message_type END AS message_type,
           count(*) AS n_messages, min(m.dead_at) AS first_dead_at
    FROM outbox.message AS m
    WHERE m.dead_at IS NOT NULL
      -- include selection of ../../selection/selection.sql
    GROUP BY 1, 2, 3
),
-- include type_counts of type_counts.sql
SELECT destination,
       code,
       sum(n_messages)::bigint AS n_messages,
       extract(epoch FROM now() - min(first_dead_at))::double precision AS oldest_dead_seconds,
       CASE WHEN $3 THEN (SELECT types FROM type_counts) END AS types
FROM counted
GROUP BY destination, code
