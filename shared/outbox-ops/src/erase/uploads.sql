-- outbox.uploads
-- List the uploads to the archive that may be under way.
SELECT id FROM outbox.archive_upload WHERE expires_at >= now()
