-- Unlike a SELECT, this may come before read_committed.sql.
SHOW transaction_isolation
