-- Returns 'true' if the schema has the function of limit_time.sql, and the login may call it.
SELECT (has_function_privilege(to_regprocedure('outbox.limit_time(integer, integer, integer)'), 'EXECUTE') IS TRUE)::text AS result
