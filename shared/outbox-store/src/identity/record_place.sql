-- outbox.record_place
-- Record a place in S3, and confirm that this database uses it.
--   $1 text archive or bodies
--   $2 text its address
-- Returns nothing.
SELECT FROM outbox.record_place($1::text, $2::text)
