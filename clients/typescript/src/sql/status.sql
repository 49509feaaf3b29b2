-- Takes a transaction's id, and returns 'in progress', 'committed' or 'aborted'.
SELECT pg_xact_status($1::text::xid8) AS result
