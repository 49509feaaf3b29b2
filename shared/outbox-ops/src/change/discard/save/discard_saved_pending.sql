-- outbox.discard_saved_pending
-- Delete waiting messages for good if they are still what was saved, and record who asked for it and why.
--   $1 bigint[] ids
--   $2 bigint[] the version of each row as rows_to_save returned it, in the same order
--   $3 text     actor
--   $4 jsonb    the selection as asked, for the audit
--   $5 text     reason
--   $6 boolean  whether to take those that a relay has tried, too
-- Returns n_messages. Their message ids are kept in the audit.
-- Uses message_pkey. A row that was written since stays, as does a locked one: it waits for no lock.
WITH unchanged AS MATERIALIZED (
    SELECT m.id
    FROM outbox.message AS m
    WHERE m.id = ANY ($1::bigint[])
      AND m.xmin::text = (SELECT jsonb_object($1::text[], $2::bigint[]::text[])) ->> m.id::text
    FOR UPDATE OF m SKIP LOCKED
)
SELECT outbox.discard_pending(ARRAY(SELECT id FROM unchanged), $6::boolean, $3::text, $4::jsonb, $5::text) AS n_messages
