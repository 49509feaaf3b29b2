-- outbox.purge_wait
-- Read the mark of a purge that waits, because it has no archive setting and the outbox's record names an archive.
-- Returns archive and waited_seconds, or no row if there is no mark.
SELECT purge ->> 'archive' AS archive,
       date_part('epoch', now()) - date_part('epoch', (purge ->> 'waiting_since')::timestamptz) AS waited_seconds
FROM outbox.identity_history
WHERE purge ->> 'archive' IS NOT NULL AND purge ->> 'waiting_since' IS NOT NULL
