-- outbox.transaction_id
-- Identify the caller's transaction, so that pg_xact_status can say later whether it committed.
-- Returns id.
SELECT pg_current_xact_id()::text AS id
