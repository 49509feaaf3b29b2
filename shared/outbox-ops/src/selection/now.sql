-- outbox.now
-- Read the database's time, from which a selection's ages count back.
-- Returns now_us, in microseconds since 1970.
SELECT (extract(epoch FROM now()) * 1000000)::bigint AS now_us
