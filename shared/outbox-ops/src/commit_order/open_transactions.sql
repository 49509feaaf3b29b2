-- outbox.open_transactions
-- List the open transactions of this database's other sessions. Every login may read these columns for all sessions.
-- Returns transaction, a name that the session's next transaction does not share, and the session's pid.
SELECT held.virtualxid AS transaction, held.pid
FROM pg_catalog.pg_locks AS held
JOIN pg_catalog.pg_stat_activity AS session ON session.pid = held.pid
WHERE held.locktype = 'virtualxid'
  AND held.virtualxid = held.virtualtransaction
  AND held.pid <> pg_backend_pid()
  AND session.datname = current_database()
  -- Autovacuum has no user.
  AND session.usesysid IS NOT NULL
ORDER BY held.pid
