-- outbox.archive_state
-- List the recorded archives. The one that reaches furthest comes first.
-- Returns address, until_ms (in milliseconds since 1970, or NULL if it is unknown) and is_unused.
SELECT address, CASE WHEN isfinite(archived_until) THEN floor(extract(epoch FROM archived_until) * 1000)::bigint END AS until_ms, is_unused
FROM outbox.archive_state
ORDER BY archived_until DESC NULLS LAST, address
