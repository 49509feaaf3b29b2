-- outbox.needs_writer
-- Fail with 25006 on a replica or a read-only database, as a claim would. An idle relay writes nothing, so it sends this with its polls.
-- It reads and locks no row, and uses no transaction id.
SELECT FROM outbox.destination WHERE false FOR KEY SHARE
