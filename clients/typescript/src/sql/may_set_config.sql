-- Whether this login may run receive_briefly.sql.
SELECT pg_catalog.has_function_privilege('pg_catalog.set_config(text, text, boolean)', 'EXECUTE')::text AS result
