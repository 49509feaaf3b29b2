-- Lowers the timeouts for a statement, a lock and a pause, in milliseconds. Returns the same as read_only.sql, which saves a round trip.
SELECT current_setting('transaction_read_only') AS result
FROM outbox.limit_time($1::text::integer, $2::text::integer, $3::text::integer)
