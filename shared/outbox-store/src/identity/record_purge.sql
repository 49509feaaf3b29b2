-- outbox.record_purge
-- Record the settings of the deployed purge.
--   $1 jsonb the settings
-- Returns nothing.
SELECT FROM outbox.record_purge($1::jsonb)
