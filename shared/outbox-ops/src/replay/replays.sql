-- outbox.replays
-- List replays: the unfinished ones first, then the newest.
--   $1 bigint  only this one; NULL for any
--   $2 jsonb   only those of this request that are unfinished, or ended within a day; NULL for any
--              A replay of the archive and the table also counts for its request without the archive.
--   $3 bigint  most replays to return
-- Returns each replay with its audit row. saved_seconds is how much of its rate it may use now, and negative if it is ahead.
-- Uses replay_pkey, and audit_pkey. The table has one row for each replay.
SELECT r.id, r.plan, r.rate, r.position, r.n_messages, r.is_cancelled,
       (extract(epoch FROM r.ended_at) * 1000)::bigint AS ended_ms,
       extract(epoch FROM now() - r.stepped_at)::double precision AS idle_seconds,
       extract(epoch FROM least(now() - r.next_copy_at, interval '500 milliseconds'))::double precision AS saved_seconds,
       coalesce((SELECT a.actor FROM outbox.audit AS a WHERE a.id = r.id), '') AS actor,
       coalesce((SELECT a.reason FROM outbox.audit AS a WHERE a.id = r.id), '') AS reason
FROM outbox.replay AS r
WHERE r.id BETWEEN coalesce($1::bigint, 0) AND coalesce($1, 9223372036854775807)
  AND ($2::jsonb IS NULL
       OR coalesce(r.ended_at, now()) > now() - interval '1 day'
          -- An erasure replaces the group or the correlation id by its digest.
          AND CASE WHEN r.plan ? 'table_ids' AND NOT $2 ? 'archive' THEN r.request - 'archive' ELSE r.request END = $2 || (
              SELECT coalesce(jsonb_object_agg(key, r.request -> key), '{}')
              FROM unnest(ARRAY['message_group', 'correlation_id']) AS key
              WHERE r.request ->> key = 'erased:' || encode(sha256(convert_to($2 ->> key, 'UTF8')), 'hex')
          ))
ORDER BY r.ended_at IS NULL DESC, r.id DESC
LIMIT $3::bigint
