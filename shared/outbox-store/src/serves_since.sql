-- outbox.serves_since
-- Read the oldest schema version whose programs work with this outbox. That needs an outbox of version 5 or later.
-- Returns version.
SELECT outbox.serves_since() AS version
