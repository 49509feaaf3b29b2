-- outbox.next_wake_unordered
-- Find when a relay is needed next for destinations with unordered groups. next_wake.sql sees only each group's first message.
--   $1 to $3 as in next_wake.sql
-- Returns what next_wake.sql returns. The earlier of the two wakes counts.
-- Uses message_age_idx, a limited number of steps for each destination.
--
-- This file has only the lines that replace the sections marked in next_wake.sql. That statement has already forgotten the old wakes.
-- begin forgotten
-- end forgotten
-- begin waiting
WITH oldest AS (
    SELECT coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) AS since, m.available_at, m.locked_until
    FROM outbox.message AS m
    WHERE m.destination = allowed.destination
      AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) BETWEEN allowed.since_from AND now()
      AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
    ORDER BY 1
    LIMIT 5001
)
SELECT greatest(since, available_at, locked_until) AS until FROM oldest
UNION ALL
-- Retries are not in the order of their next attempts. If there are too many to know, poll.
SELECT now() + greatest($3::bigint, 10) * interval '1 second' FROM oldest HAVING count(*) > 5000
UNION ALL
(SELECT coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
 FROM outbox.message AS m
 WHERE m.destination = allowed.destination AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) > now()
   AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
 ORDER BY 1
 LIMIT 1)
-- end waiting
