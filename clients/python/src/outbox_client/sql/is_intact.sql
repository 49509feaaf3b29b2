-- Returns 'true' unless the given transaction was rolled back. It fails if an error has aborted the current one.
SELECT (pg_xact_status({transaction_id}::xid8) IS DISTINCT FROM 'aborted')::text
