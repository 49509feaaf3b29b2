-- Like receive.sql, but the row may expire. After 'true', any COMMIT fails and rolls back, until allow_commit.sql has run.
-- Otherwise a handler could commit the inbox row with half of its work, and the retry would count as a duplicate.
SELECT outbox.receive_for({consumer}, {message_id}::uuid, {keep}::interval, guard => true)::text
