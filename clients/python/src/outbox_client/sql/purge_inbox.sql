-- Deletes some expired inbox rows, and returns how many.
SELECT outbox.purge_inbox()::text
