-- outbox.refuse_source
-- Raise the error for a source that must not use this outbox.
--   $1 text    why
--   $2 boolean whether a later try may succeed
-- Returns nothing, because it always fails.
SELECT FROM outbox.refuse_source($1::text, $2::boolean)
