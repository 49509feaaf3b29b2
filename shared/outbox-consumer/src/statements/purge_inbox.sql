-- outbox.purge_inbox
-- At SERIALIZABLE, the scan could abort other consumers' transactions.
BEGIN ISOLATION LEVEL READ COMMITTED;
-- A process that pauses for over a minute is probably frozen.
SELECT outbox.limit_time(statement_ms => {limit_ms}, lock_ms => {limit_ms} / 2, idle_ms => 60000);
SELECT outbox.purge_inbox();
COMMIT
