-- outbox.backend
-- Identify the server's process for this connection.
-- Returns pid, the process that serves it.
SELECT pg_backend_pid() AS pid
