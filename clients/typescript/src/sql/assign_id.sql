-- Gives the transaction an id if it has none yet, and returns the id.
SELECT pg_current_xact_id()::text AS result
