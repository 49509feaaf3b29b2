-- outbox.takes_writes
-- Check whether the server accepts writes. A replica or a read-only server doesn't.
-- Returns takes_writes.
SELECT NOT pg_is_in_recovery() AND current_setting('transaction_read_only') = 'off' AS takes_writes
