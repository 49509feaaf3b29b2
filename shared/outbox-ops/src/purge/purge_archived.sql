-- outbox.purge_archived
-- Delete archived messages, if they are still what was archived.
--   $1 bigint    retention, in milliseconds since the message was dispatched
--   $2 bigint[]  ids of archived messages
--   $3 text[]    the version of each row as purgeable returned it, in the same order
--   $4 text      ids to keep, from unread_by_replays
-- Returns the ids of the deleted rows.
-- Uses message_pkey. A row that was written since stays, as does a locked one: it waits for no lock.
-- Deletes nothing that is pending, claimed or dead, whatever the ids.
-- mark_dispatched.sql says why there is no join.
DELETE FROM outbox.message
WHERE id = ANY (ARRAY(
    SELECT m.id
    FROM outbox.message AS m
    WHERE m.id = ANY ($2::bigint[])
      AND m.xmin::text = (SELECT jsonb_object($2::text[], $3::text[])) ->> m.id::text
      AND m.dispatched_at < now() - $1::bigint * interval '1 millisecond'
      AND NOT m.id <@ (SELECT $4::text::int8multirange)
    FOR UPDATE OF m SKIP LOCKED
))
RETURNING id
