-- outbox.announce_upload
-- Record that a purge is about to read messages for the archive, and delete the records that have expired.
--   $1 uuid    the upload's id
--   $2 bigint  milliseconds until it expires
-- Returns nothing.
WITH expired AS (
    DELETE FROM outbox.archive_upload WHERE expires_at < now()
)
INSERT INTO outbox.archive_upload (id, expires_at) VALUES ($1::uuid, now() + $2::bigint * interval '1 millisecond')
