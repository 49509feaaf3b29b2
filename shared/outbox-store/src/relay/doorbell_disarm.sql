-- outbox.doorbell_disarm
-- Undo doorbell_arm.sql, however often it ran. The doorbell's session has no other lock.
SELECT pg_advisory_unlock_all()
