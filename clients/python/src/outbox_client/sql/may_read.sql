-- Returns 'true' if the login may read all messages.
SELECT has_table_privilege('outbox.message', 'SELECT')::text
