-- outbox.limit_time
SELECT outbox.limit_time({statement_ms}, {lock_ms}, {idle_ms})
