-- The way back of README.md for a table as EF Core makes it: it has its name again, and in it is what was not published.
--   psql -1 -v ON_ERROR_STOP=1 -f ef-core-back.sql
-- First pause the destinations with `outbox pause`, and wait until no message is claimed. Dead and scheduled messages stay in the outbox.

SET LOCAL lock_timeout = '3s';
DROP VIEW public."OutboxMessages";
ALTER TABLE public."OutboxMessages_old" RENAME TO "OutboxMessages";
SELECT migrate_in.return_outboxmessages() AS returned;
