-- Like receive.sql, but the row may expire. For a new message it returns the text of database_id.sql, and for a duplicate ''.
-- After a new message, any COMMIT fails and rolls back, until allow_commit.sql has run.
-- Otherwise a handler could commit the inbox row with half of its work, and the retry would count as a duplicate.
SELECT CASE
    WHEN outbox.receive_for({consumer}, {message_id}::uuid, {keep}::interval, guard => true)
    THEN pg_catalog.concat_ws(' ', extract(epoch FROM pg_postmaster_start_time()), current_database())
    ELSE ''
END
-- As in limit_time.sql. It runs first, so the limit for a lock already applies to the insert.
FROM outbox.limit_time({left}::integer, {half}::integer, {left}::integer)
