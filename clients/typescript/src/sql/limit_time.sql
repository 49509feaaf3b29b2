-- Lowers the timeouts for a statement, a lock and a pause, in milliseconds.
SELECT 'done' AS result FROM outbox.limit_time($1::text::integer, $2::text::integer, $3::text::integer)
