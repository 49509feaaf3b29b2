-- outbox.cutoff
-- Read how far the outbox has come, before a count or an operation with several transactions.
-- Returns at_us (in microseconds since 1970), last_id (0 if there are no messages) and next_xid.
-- Uses message_pkey. Walks it on purpose, for one row.
SELECT (extract(epoch FROM now()) * 1000000)::bigint AS at_us,
       coalesce((SELECT id FROM outbox.message ORDER BY id DESC LIMIT 1), 0) AS last_id,
       pg_snapshot_xmax(pg_current_snapshot())::text::bigint AS next_xid
