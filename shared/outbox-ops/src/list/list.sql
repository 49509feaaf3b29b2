-- outbox.list
-- List the matching messages within one window of rows, in order of id.
--   $1 bigint[] ids, and $2 jsonb filters: see selection.sql
--   $3 boolean  whether the newest come first
--   $4 bigint   only ids above this
--   $5 bigint   only ids below this
--   $6 bigint   most rows to return
--   $7 bigint   most rows to read. It stays the last, because list_dead.sql and list_unfinished.sql have all the others too.
-- Returns the messages in order, without payloads and headers. Each row also has the number of rows read and the last id among them. If
-- nothing matches, one row without an id has those two.
-- Uses message_pkey. Walks it on purpose, but no further than $7 says: no index serves every filter.
WITH looked_at AS (
    (
        SELECT m.id, true
               -- include selection of ../selection/selection.sql
               AS is_match
        FROM outbox.message AS m
        WHERE $3::boolean AND m.id > $4::bigint AND m.id < $5::bigint AND ($1 IS NULL OR m.id = ANY ($1))
        ORDER BY m.id DESC
        LIMIT $7::bigint
    )
    UNION ALL
    (
        SELECT m.id, true
               -- include selection of ../selection/selection.sql
               AS is_match
        FROM outbox.message AS m
        WHERE NOT $3 AND m.id > $4 AND m.id < $5 AND ($1 IS NULL OR m.id = ANY ($1))
        ORDER BY m.id
        LIMIT $7
    )
),
edge AS MATERIALIZED (
    SELECT count(*) AS n_looked_at,
           CASE WHEN $3 THEN min(id) ELSE max(id) END AS last_id,
           array_agg(id) FILTER (WHERE is_match) AS matching_ids
    FROM looked_at
),
found AS MATERIALIZED (
    SELECT id
    FROM edge
    CROSS JOIN unnest(matching_ids) AS id
    ORDER BY CASE WHEN $3 THEN -id ELSE id END
    LIMIT $6::bigint
)
-- begin columns
SELECT s.id, s.message_id, s.destination, s.message_type, s.message_group, s.status, s.attempts,
       floor(extract(epoch FROM s.created_at) * 1000)::bigint AS created_ms,
       floor(extract(epoch FROM CASE s.available_at
            WHEN 'infinity' THEN timestamptz '9999-12-31 00:00+00'
            WHEN '-infinity' THEN timestamptz '0001-01-01 00:00+00'
            ELSE s.available_at
        END) * 1000)::bigint AS available_ms,
       floor(extract(epoch FROM s.dispatched_at) * 1000)::bigint AS dispatched_ms,
       floor(extract(epoch FROM s.dead_at) * 1000)::bigint AS dead_ms,
       s.dead_reason, s.last_error_code, s.correlation_id,
       CASE
           WHEN s.status <> 'pending' THEN NULL
           WHEN s.available_at IS NULL OR s.available_at <= now() THEN 'due'
           WHEN (SELECT m.first_failed_at FROM outbox.message AS m WHERE m.id = s.id) IS NOT NULL THEN 'retrying'
           ELSE 'scheduled'
       END AS pending_status,
       (SELECT m.replay_id FROM outbox.message AS m WHERE m.id = s.id) AS replay_id,
-- end columns
       floor(extract(epoch FROM now()) * 1000)::bigint AS now_ms,
       edge.n_looked_at, edge.last_id
FROM edge
LEFT JOIN outbox.message_status AS s ON s.id = ANY (ARRAY(SELECT id FROM found))
ORDER BY CASE WHEN $3 THEN -s.id ELSE s.id END
