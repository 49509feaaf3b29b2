-- outbox.end_upload
-- Record that an upload to the archive has ended.
--   $1 uuid  its id
-- Returns nothing.
DELETE FROM outbox.archive_upload WHERE id = $1::uuid
