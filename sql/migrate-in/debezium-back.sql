-- The way back of README.md for Debezium's table: the table has its name again, and in it is what was not published.
--   psql -1 -v ON_ERROR_STOP=1 -f debezium-back.sql
-- First pause the destinations with `outbox pause`, and wait until no message is claimed. Dead and scheduled messages stay in the outbox.

SET LOCAL lock_timeout = '3s';
DROP VIEW public.outboxevent;
ALTER TABLE public.outboxevent_old RENAME TO outboxevent;
SELECT migrate_in.return_outboxevent() AS returned;
