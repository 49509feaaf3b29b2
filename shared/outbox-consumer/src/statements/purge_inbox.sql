-- outbox.purge_inbox
-- At SERIALIZABLE, the scan could abort other consumers' transactions.
BEGIN ISOLATION LEVEL READ COMMITTED;
{limit_time};
SELECT outbox.purge_inbox();
COMMIT
