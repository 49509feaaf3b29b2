-- outbox.due
-- List the destinations that have due messages, for how long the oldest of each has been due, and what state they are in.
-- Returns destination, oldest_due_seconds by the database's clock (a failed message has been due since it first failed),
-- first_fresh_id (the lowest id of its ungrouped messages that were never put back, NULL without any), has_ungrouped,
-- has_groups, has_suspects (messages with a lost claim), held_groups (1000 at most), paused, failed_requests, breaker_open
-- and probe_due.
-- Leased, retrying and held messages count as due, as they are not dispatched yet; so do those of paused destinations:
-- their age is what an operator wants to see.
-- Uses message_fresh_idx, message_scheduled_idx, message_group_idx, message_age_idx, message_suspect_idx and message_held_idx, a few steps for
-- each destination: the backlog is not counted.
WITH oldest AS MATERIALIZED (
    SELECT b.destination COLLATE "C" AS destination, b.scheduled_from, b.groups, b.unlisted_from,
           fresh.id AS first_fresh_id, fresh.since AS fresh_since,
           CASE WHEN other.since <= now() THEN other.since END AS other_since,
           other.has_group AS other_has_group
    -- begin bounds NULL
    FROM outbox.bounds(NULL)
    -- end bounds
    AS b
    LEFT JOIN LATERAL (
        SELECT m.id, m.created_at
        FROM outbox.message AS m
        WHERE b.fresh_from IS NOT NULL
          AND (m.destination, m.id) >= (b.destination, b.fresh_from) AND m.destination <= b.destination
          AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
        ORDER BY m.destination, m.id
        LIMIT 1
    ) AS fresh (id, since) ON true
    LEFT JOIN LATERAL (
        SELECT coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)), m.message_group IS NOT NULL
        FROM outbox.message AS m
        WHERE m.destination = b.destination AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) >= b.since_from
          AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
        ORDER BY 1
        LIMIT 1
    ) AS other (since, has_group) ON true
)
SELECT oldest.destination,
       extract(epoch FROM now() - least(fresh_since, other_since))::double precision AS oldest_due_seconds,
       first_fresh_id,
       first_fresh_id IS NOT NULL OR (
           SELECT m.id
           FROM outbox.message AS m
           WHERE m.destination = oldest.destination AND m.available_at BETWEEN oldest.scheduled_from AND now()
             AND m.message_group IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
           ORDER BY m.available_at, m.id
           LIMIT 1
       ) IS NOT NULL AS has_ungrouped,
       other_since IS NOT NULL AND (other_has_group OR oldest.groups <> '{}' OR (
           SELECT m.id
           FROM outbox.message AS m
           WHERE m.destination = oldest.destination AND m.id >= oldest.unlisted_from
             AND m.message_group IS NOT NULL AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
           ORDER BY m.message_group, m.id
           LIMIT 1
       ) IS NOT NULL) AS has_groups,
       (SELECT m.destination
        FROM outbox.message AS m
        WHERE m.destination >= oldest.destination AND m.destination <= oldest.destination
          AND m.lost_claims > 0 AND m.dispatched_at IS NULL AND m.dead_at IS NULL
        ORDER BY m.destination
        LIMIT 1) IS NOT NULL AS has_suspects,
       (SELECT count(DISTINCT held.message_group)
        FROM (
            SELECT m.message_group FROM outbox.message AS m
            WHERE m.holds_group AND m.destination = oldest.destination
            ORDER BY m.message_group
            LIMIT 1000
        ) AS held) AS held_groups,
       coalesce(state.paused_at IS NOT NULL, false) OR EXISTS (
           SELECT FROM outbox.destination AS every
           WHERE every.name = '*'
             AND every.paused_at IS NOT NULL
       ) AS paused,
       coalesce(state.failed_requests, 0) AS failed_requests,
       coalesce(state.breaker_opened_at IS NOT NULL, false) AS breaker_open,
       coalesce(state.probe_at <= now(), false) AS probe_due
FROM oldest
LEFT JOIN outbox.destination AS state ON state.name = oldest.destination
WHERE fresh_since IS NOT NULL
   OR other_since IS NOT NULL
ORDER BY oldest.destination
