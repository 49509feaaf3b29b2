-- outbox.discard_pending
-- Delete pending messages for good, and record who asked for it and why.
--   $1 bigint[] ids
--   $2 boolean  whether to take those that a relay has tried, too
--   $3 text     actor
--   $4 jsonb    the selection as asked, for the audit
--   $5 text     reason
-- Returns n_messages. Their message ids are kept in the audit.
-- Waits for no lock: a locked row stays.
SELECT outbox.discard_pending($1::bigint[], $2::boolean, $3::text, $4::jsonb, $5::text) AS n_messages
