-- outbox.record_archived
-- Record the latest time of sending in an object that S3 has stored.
--   $1 text  the archive's address
--   $2 text  that time in UTC, without a zone
-- Returns nothing.
SELECT FROM outbox.record_archived($1::text, $2::text::timestamp AT TIME ZONE 'UTC')
