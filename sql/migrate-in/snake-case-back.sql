-- The way back of README.md for a hand-made table: it has its name again, and in it is what was not published.
--   psql -1 -v ON_ERROR_STOP=1 -f snake-case-back.sql
-- First pause the destinations with `outbox pause`, and wait until no message is claimed. Dead and scheduled messages stay in the outbox.

SET LOCAL lock_timeout = '3s';
DROP VIEW public.outbox_messages;
ALTER TABLE public.outbox_messages_old RENAME TO outbox_messages;
SELECT migrate_in.return_outbox_messages() AS returned;
