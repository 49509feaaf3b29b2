-- The same as receive.sql, for a row that expires after $3 days, or never. After 'true', COMMIT fails until end_handler.sql has run.
SELECT outbox.receive_for($1::text, $2::text::uuid, $3::text::float8 * interval '24 hours', guard => true)::text AS result
