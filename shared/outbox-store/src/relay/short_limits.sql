-- outbox.short_limits
-- Shorten the time limits for the rest of this transaction.
-- Returns the new limits.
SELECT set_config('lock_timeout', '250ms', true) AS lock_timeout,
       set_config('statement_timeout', '5s', true) AS statement_timeout
