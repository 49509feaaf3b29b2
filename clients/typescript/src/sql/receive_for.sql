-- The same as receive.sql, for a row that expires after $3 days.
SELECT outbox.receive_for($1::text, $2::text::uuid, $3::text::float8 * interval '24 hours')::text AS result
