-- outbox.dead_summary
-- Count the dead messages of a selection, per destination and code.
--   $1 bigint[] ids, and $2 jsonb filters: see selection.sql
--   $3 boolean  whether to count the types too
--   $4 boolean  whether to leave erased messages out, as a redrive does
--   $5 text     a code to leave out, or NULL
-- Returns destination, code (NULL if they have none), n_messages, oldest_dead_seconds and n_left_out (the matches that $4 or $5 leaves
-- out), in no order. The column types is about the n_messages of all rows, and is the same in every row. Without $3 it is NULL.
-- Uses message_dead_idx, or message_pkey for ids.
WITH counted AS MATERIALIZED (
    -- The concatenation hides the index's order from the planner, which might otherwise sort each destination's messages.
    SELECT m.destination || '' AS destination, m.last_error_code AS code, CASE WHEN $3::boolean THEN m.message_type END AS message_type,
           count(*) FILTER (WHERE is_taken) AS n_messages, min(m.dead_at) FILTER (WHERE is_taken) AS first_dead_at,
           count(*) FILTER (WHERE NOT is_taken) AS n_left_out
    FROM outbox.message AS m
    CROSS JOIN LATERAL (
        SELECT (NOT $4::boolean OR m.erased_at IS NULL) AND (m.last_error_code = $5::text) IS NOT TRUE
    ) AS judged (is_taken)
    WHERE m.dead_at IS NOT NULL
      -- include selection of ../../selection/selection.sql
    GROUP BY 1, 2, 3
),
-- include type_counts of type_counts.sql
SELECT destination,
       code,
       sum(n_messages)::bigint AS n_messages,
       extract(epoch FROM now() - min(first_dead_at))::double precision AS oldest_dead_seconds,
       sum(n_left_out)::bigint AS n_left_out,
       CASE WHEN $3 THEN (SELECT types FROM type_counts) END AS types
FROM counted
GROUP BY destination, code
