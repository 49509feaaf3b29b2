-- Ends this session. Most libraries have no call that removes a connection from their pool, or from a pooler behind it.
SELECT pg_terminate_backend(pg_backend_pid())::text AS result
