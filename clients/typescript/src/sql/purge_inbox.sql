-- Deletes some expired inbox rows, and returns their number.
SELECT outbox.purge_inbox()::text AS result
