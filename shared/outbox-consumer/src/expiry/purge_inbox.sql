-- outbox.purge_inbox
-- At SERIALIZABLE, the scan could abort other consumers' transactions.
SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
SELECT outbox.purge_inbox()
