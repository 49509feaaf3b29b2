-- outbox.backdate
-- Give messages that the caller's transaction has enqueued their original time.
--   $1 bigint[] their ids
--   $2 text[]   the created_at of each
-- Returns nothing.
-- It makes one index lookup for each.
SELECT FROM outbox.backdate($1::bigint[], $2::text[]::timestamptz[])
