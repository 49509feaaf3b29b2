-- outbox.doorbell_armed
-- Find out whether a relay has producers ring the doorbell at this moment. It takes no lock.
-- Returns is_armed.
SELECT EXISTS (
    SELECT FROM pg_catalog.pg_locks AS l
    WHERE l.locktype = 'advisory' AND l.mode = 'ExclusiveLock'
      AND l.classid = 715200001 AND l.objid = 'outbox.message'::regclass::oid AND l.objsubid = 2
      AND l.database = (SELECT d.oid FROM pg_catalog.pg_database AS d WHERE d.datname = current_database())
) AS is_armed
