-- outbox.identity_history
-- Read the names, ids and places that the outbox has had.
-- Returns one row. Before the first use, created_ms is the first sign of use, unless a purge may have removed earlier ones.
SELECT id,
       CASE WHEN id IS NOT NULL THEN created_ms
            WHEN NOT was_purged AND archives = '{}' THEN floor(extract(epoch FROM greatest(first_sign_at, 'epoch')) * 1000)::bigint
       END AS created_ms,
       coalesce(names, '{}') AS names, coalesce(unsure_ids, '{}') AS unsure_ids, purge, archives, bodies, unsure_archives, unsure_bodies,
       confirmed_archives, confirmed_bodies, floor(extract(epoch FROM now()) * 1000)::bigint AS now_ms
FROM outbox.identity_history
