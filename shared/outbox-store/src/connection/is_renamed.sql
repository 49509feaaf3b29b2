-- outbox.is_renamed
-- Find out whether this very statement is prepared in the session, and under another name than the driver's (s0, s1 and so on).
-- Returns is_renamed.
SELECT coalesce(bool_and(name !~ '^s[0-9]+$'), false) AS is_renamed
FROM pg_catalog.pg_prepared_statements
WHERE statement = current_query()
