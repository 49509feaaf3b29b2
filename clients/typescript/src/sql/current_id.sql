-- Returns the transaction's id, or 'none' if it has written nothing. Fails if Postgres has aborted the transaction.
SELECT coalesce(pg_current_xact_id_if_assigned()::text, 'none') AS result
