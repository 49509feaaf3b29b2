-- outbox.doorbell_arm
-- Have producers ring the doorbell. doorbell.rs explains the locks. It never waits, and may be repeated.
--   $1 oid  the message table
-- Returns holds_lock, and hears_everybody: whether this relay or another one sleeps, and no producer is open.
SELECT holds_lock, CASE
    WHEN holds_lock THEN pg_try_advisory_xact_lock(715200002, $1::oid::integer)
    -- If the lock can be shared, producers hold it. Otherwise another relay does.
    WHEN pg_try_advisory_xact_lock_shared(715200001, $1::integer) THEN false
    ELSE pg_try_advisory_xact_lock(715200002, $1::integer)
END AS hears_everybody
FROM pg_try_advisory_lock(715200001, $1::oid::integer) AS holds_lock
