-- outbox.finish_erasure
-- Record that an erasure has left nothing behind.
--   $1 uuid  its operation
-- Returns nothing.
SELECT FROM outbox.finish_erasure($1::uuid)
