-- outbox.schema_owner
-- Look up the role with whose rights status looks for the oldest transaction.
-- Returns name, quoted where SQL needs it.
SELECT proowner::regrole::text AS name FROM pg_catalog.pg_proc WHERE oid = 'outbox.oldest_transaction()'::regprocedure
