-- outbox.has_failures
-- Find out whether a consumer has recorded a failure here, without reading the table or waiting for the inbox.
-- Returns false if the table takes no space.
SELECT pg_relation_size('outbox.inbox_failure') > 0
