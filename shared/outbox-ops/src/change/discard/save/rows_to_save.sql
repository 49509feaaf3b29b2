-- outbox.rows_to_save
-- Read the messages that a discard would take among these ids, in order of id, as JSON.
--   $1 bigint[] ids, and $2 jsonb filters: see selection.sql
--   $3 boolean  whether it takes dead messages instead of waiting ones
--   $4 boolean  whether it takes waiting ones that a relay has tried, unless they are under a lease
--   $5 bigint   bytes of payloads and headers after which no further row is read
-- Returns id, version (which changes with every write to the row) and line (NULL beyond $5).
-- Uses message_pkey. Locks nothing: the deleting statements compare the version.
WITH taken AS MATERIALIZED (
    SELECT m.id, m.xmin::text::bigint AS version, coalesce(octet_length(m.payload), 0) + octet_length(m.headers::text) AS n_bytes
    -- The selection names the ids too. OFFSET keeps it out of the index, which would be searched for each pair of ids.
    FROM (SELECT *, xmin FROM outbox.message WHERE id = ANY ($1::bigint[]) OFFSET 0) AS m
    WHERE CASE
        WHEN $3::boolean THEN m.dead_at IS NOT NULL
        WHEN m.dead_at IS NOT NULL OR m.dispatched_at IS NOT NULL THEN false
        WHEN $4::boolean THEN m.locked_until IS NULL OR m.locked_until <= now()
        ELSE m.attempts = 0 AND m.first_failed_at IS NULL
    END
      -- include selection of ../../../selection/selection.sql
)
SELECT id, version,
       -- The second lookup keeps the server from reading the payloads that don't fit.
       CASE WHEN sum(n_bytes) OVER (ORDER BY id) - n_bytes < $5::bigint
           -- A corrected payload still has its first size in payload_bytes, which `outbox enqueue` could take for damage.
           THEN (SELECT row_to_json(jsonb_populate_record(m, jsonb_build_object('payload_bytes', octet_length(m.payload))))::text
                 FROM outbox.message AS m WHERE m.id = taken.id)
       END AS line
FROM taken
ORDER BY id
