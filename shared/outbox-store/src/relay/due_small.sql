-- outbox.due_small
-- The same as due.sql, for a small outbox (see small.rs). It reads every unfinished message, but is much quicker to plan.
-- Returns the columns of due.sql.
-- Uses message_fresh_idx, message_age_idx, message_suspect_idx and message_held_idx.
WITH unfinished AS (
    (SELECT DISTINCT ON (m.destination) m.destination, m.id AS fresh_id, m.created_at AS since, true AS is_ungrouped, false AS has_group
     FROM outbox.message AS m
     WHERE m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
     ORDER BY m.destination, m.id)
    UNION ALL
    SELECT m.destination, NULL, coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)),
           m.message_group IS NULL AND m.available_at <= now(), m.message_group IS NOT NULL
    FROM outbox.message AS m
    WHERE (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
),
oldest AS (
    SELECT destination, min(fresh_id) AS first_fresh_id, min(since) FILTER (WHERE fresh_id IS NOT NULL OR since <= now()) AS since,
           bool_or(is_ungrouped) AS has_ungrouped, bool_or(has_group) AS has_groups
    FROM unfinished
    GROUP BY destination
)
SELECT oldest.destination,
       extract(epoch FROM now() - oldest.since)::double precision AS oldest_due_seconds,
       first_fresh_id,
       has_ungrouped,
       has_groups OR held_groups > 0 AS has_groups,
       EXISTS (
           SELECT FROM outbox.message AS m
           WHERE m.destination >= oldest.destination AND m.destination <= oldest.destination
             AND m.lost_claims > 0 AND m.dispatched_at IS NULL AND m.dead_at IS NULL
       ) AS has_suspects,
       held_groups,
       EXISTS (SELECT FROM outbox.destination AS d WHERE d.name IN (oldest.destination, '*') AND d.paused_at IS NOT NULL) AS paused,
       coalesce(state.failed_requests, 0) AS failed_requests,
       state.breaker_opened_at IS NOT NULL AS breaker_open,
       coalesce(state.probe_at <= now(), false) AS probe_due
FROM oldest
CROSS JOIN LATERAL (
    SELECT least(count(*), 1000) AS held_groups
    FROM outbox.message AS m
    WHERE m.holds_group AND m.destination >= oldest.destination AND m.destination <= oldest.destination
) AS held
LEFT JOIN outbox.destination AS state ON state.name = oldest.destination
WHERE oldest.since IS NOT NULL
ORDER BY oldest.destination
