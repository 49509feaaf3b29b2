-- outbox.end_holds
-- Let groups go on without their dead messages, where those are too old to hold them. The messages stay dead.
--   $1 text[]   destinations, each once
--   $2 bigint[] of each the age in seconds at which a hold ends; 0 ends every hold
--   $3 text     the group to start at, in order of their names; the empty text for the first
--   $4 integer  most holds to look at of each destination, because no index has their ages
-- Returns n_ended and last_group, in one row. last_group is NULL unless holds may follow it.
-- Uses message_held_idx and message_pkey. A locked row is left for the next time.
--
-- expire.sql explains a message's age.
WITH page AS MATERIALIZED (
    SELECT held.id, held.message_group, held.is_over
    FROM unnest($1::text[], $2::bigint[]) AS asked (destination, max_age)
    CROSS JOIN LATERAL (
        SELECT m.id, m.message_group,
               asked.max_age = 0
               OR CASE WHEN m.first_failed_at IS NULL THEN greatest(m.created_at, m.available_at)
                       ELSE coalesce(m.first_due_at, m.first_failed_at)
                  END <= now() - asked.max_age * interval '1 second' AS is_over
        FROM outbox.message AS m
        WHERE m.holds_group AND m.destination = asked.destination AND m.message_group >= $3::text
        ORDER BY m.message_group
        FETCH FIRST ($4::integer) ROWS WITH TIES
    ) AS held
),
ended AS (
    UPDATE outbox.message AS m
    SET holds_group = false
    WHERE m.id = ANY (ARRAY(
        SELECT held.id
        FROM outbox.message AS held
        -- A lock sees the newest version of a row. If it was redriven and has died again since this statement began, it is young.
        WHERE held.id = ANY (ARRAY(SELECT id FROM page WHERE is_over))
          AND CASE WHEN held.dead_at <= now() THEN held.holds_group END
        FOR UPDATE OF held SKIP LOCKED
    ))
    RETURNING m.id
)
SELECT (SELECT count(*) FROM ended) AS n_ended,
       (SELECT max(message_group) FROM page HAVING count(*) >= $4) AS last_group
