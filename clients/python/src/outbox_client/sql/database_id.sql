-- Identifies the database and its server. receive_for.sql returns the same text.
SELECT pg_catalog.concat_ws(' ', extract(epoch FROM pg_postmaster_start_time()), current_database())
