-- outbox.next_wake_hold_ends
-- Find when the next hold ends (end_holds.sql), in destinations that have a due message. next_wake.sql plans no wake for a held group.
--   $1 text[]   destinations whose holds end, each once
--   $2 bigint   see next_wake.sql
--   $3 bigint   see next_wake.sql
--   $4 bigint[] of each the age in seconds at which a hold ends
-- Returns what next_wake.sql returns. The earliest of the wakes counts. It is in vain if nothing waits behind that hold.
-- Uses message_age_idx and message_held_idx, a limited number of steps for each destination.
--
-- This file has only the lines that replace the sections marked in next_wake.sql. That statement has already forgotten the old wakes.
-- begin forgotten
-- end forgotten
-- begin waiting
WITH hold AS (
    SELECT CASE WHEN m.first_failed_at IS NULL THEN greatest(m.created_at, m.available_at)
                ELSE coalesce(m.first_due_at, m.first_failed_at)
           END AS since
    FROM outbox.message AS m
    WHERE m.holds_group AND m.destination = allowed.destination
    ORDER BY m.message_group
    LIMIT 5001
)
-- If there are too many holds to know, poll.
SELECT least(min(since) + ($4::bigint[])[array_position($1, allowed.destination)] * interval '1 second',
             CASE WHEN count(*) > 5000 THEN now() + interval '10 seconds' END) AS until
FROM hold
HAVING CASE WHEN count(*) > 0 THEN (
    SELECT true
    FROM outbox.message AS m
    WHERE m.destination = allowed.destination
      AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) BETWEEN allowed.since_from AND now()
      AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
    ORDER BY coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
    LIMIT 1
) END
-- end waiting
