-- outbox.now
-- Read the database's time, which marks the start of an operation with several transactions.
-- Returns now_us, in microseconds since 1970.
SELECT (extract(epoch FROM now()) * 1000000)::bigint AS now_us
