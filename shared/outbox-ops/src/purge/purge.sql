-- outbox.purge
-- Delete the dispatched messages past their retention among the next rows, in order of id.
--   $1 bigint  retention, in milliseconds since the message was dispatched
--   $2 bigint  id after which to start
--   $3 bigint  how many rows to read
--   $4 text    ids to keep, from unread_by_replays
-- Returns n_deleted, n_left (locked, or deleted meanwhile) and last_id (of the last row read, or NULL if there was none).
-- Uses message_pkey. Walks it on purpose, after $2 and no further than $3 says. Deletes nothing that is pending, claimed
-- or dead, at any age, and waits for no lock.
WITH looked_at AS MATERIALIZED (
    SELECT m.id, m.dispatched_at
    FROM outbox.message AS m
    WHERE m.id > $2::bigint
    ORDER BY m.id
    LIMIT $3::bigint
), summary AS MATERIALIZED (
    SELECT
        count(*) FILTER (WHERE dispatched_at < now() - $1::bigint * interval '1 millisecond'
                           AND NOT id <@ (SELECT $4::text::int8multirange)) AS n_old,
        max(id) AS last_id
    FROM looked_at
), deleted AS (
    DELETE FROM outbox.message
    WHERE id = ANY (ARRAY(
        SELECT m.id
        FROM outbox.message AS m
        WHERE m.id > $2::bigint
          AND m.id <= (SELECT last_id FROM summary)
          AND m.dispatched_at < now() - $1::bigint * interval '1 millisecond'
          AND NOT m.id <@ (SELECT $4::text::int8multirange)
        ORDER BY m.id
        FOR UPDATE SKIP LOCKED
    ))
    RETURNING id
)
SELECT n_deleted, n_old - n_deleted AS n_left, last_id
FROM summary
CROSS JOIN (SELECT count(*) AS n_deleted FROM deleted) AS counted
