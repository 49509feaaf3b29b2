-- Fails if Postgres has aborted the transaction.
SELECT 'open' AS result
