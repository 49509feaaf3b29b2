-- outbox.next_wake
-- Find when a relay is needed next: for a scheduled message, a retry, an expiring lease or a breaker's probe.
--   $1 text[] the relay's destinations
--   $2 bigint key of the delayed wake that started this run, or 0. It may have come a moment early.
--   $3 bigint seconds to wait for messages that are due already, because recent runs could not send them
-- Returns delay_seconds and key (the due time, in milliseconds since 1970) of the wake to send. Returns no row if nothing waits, or
-- if a wake on its way comes in time. Forgets the wakes that have arrived.
-- Uses message_fresh_idx, message_scheduled_idx, message_age_idx and message_group_idx, a limited number of steps for each destination.
--
-- next_wake_unordered.sql and next_wake_hold_ends.sql have other lines for the sections `forgotten` and `waiting`.
WITH
-- begin forgotten
forgotten AS (
    DELETE FROM outbox.wake WHERE due_at <= now() OR extract(epoch FROM due_at) * 1000 = $2::bigint
),
-- end forgotten
coming AS MATERIALIZED (
    SELECT min(due_at) AS first_at, count(*) AS n_wakes
    FROM outbox.wake WHERE due_at > now() AND extract(epoch FROM due_at) * 1000 <> $2::bigint
),
allowed AS MATERIALIZED (
    SELECT b.*, (SELECT state.probe_at FROM outbox.destination AS state WHERE state.name = b.destination)
    -- begin bounds $1::text[]
    FROM outbox.bounds($1::text[])
    -- end bounds
    AS b
    WHERE NOT EXISTS (SELECT FROM outbox.destination AS state WHERE state.name IN (b.destination, '*') AND state.paused_at IS NOT NULL)
),
needed AS MATERIALIZED (
    SELECT min(CASE WHEN greatest(waiting.until, allowed.probe_at) > now()
                    THEN least(greatest(waiting.until, allowed.probe_at), now() + interval '1 day')
                    ELSE now() + $3::bigint * interval '1 second' END) AS at
    FROM allowed
    CROSS JOIN LATERAL (
        -- begin waiting
        WITH oldest AS (
            SELECT coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) AS since
            FROM outbox.message AS m
            WHERE m.destination = allowed.destination
              AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) >= allowed.since_from
              AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
            ORDER BY 1
            LIMIT 1
        ),
        -- The groups to visit, unless everything is scheduled for later.
        due AS (
            SELECT * FROM outbox.due_groups(allowed.destination, allowed.groups, allowed.unlisted_from, '', 5001)
            WHERE (SELECT since <= now() FROM oldest)
        ),
        head AS (
            SELECT head.* FROM due CROSS JOIN LATERAL outbox.group_heads(allowed.destination, due.groups, due.unlisted_from, '', 5001) AS head
        )
        SELECT since AS until FROM oldest WHERE since > now()
        UNION ALL
        -- If groups were left out, the first scheduled message stands for them. That wake is in vain if its group is blocked.
        (SELECT coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
         FROM outbox.message AS m
         WHERE m.destination = allowed.destination AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) > now()
           AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
           AND (SELECT due.unlisted_from IS DISTINCT FROM allowed.unlisted_from FROM due)
         ORDER BY 1
         LIMIT 1)
        UNION ALL
        SELECT free_at FROM head WHERE NOT is_dead
        UNION ALL
        SELECT now() + greatest($3::bigint, 10) * interval '1 second' FROM head HAVING count(*) > 5000 -- Too many groups to know, so poll.
        UNION ALL
        (SELECT m.locked_until
         FROM outbox.message AS m
         WHERE allowed.fresh_from IS NOT NULL
           AND (m.destination, m.id) >= (allowed.destination, allowed.fresh_from) AND m.destination <= allowed.destination
           AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.destination, m.id
         LIMIT 5000)
        UNION ALL
        (SELECT greatest(m.available_at, m.locked_until)
         FROM outbox.message AS m
         WHERE m.destination = allowed.destination AND m.available_at BETWEEN allowed.scheduled_from AND now()
           AND m.message_group IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.available_at, m.id
         LIMIT 5000)
        UNION ALL
        (SELECT m.available_at
         FROM outbox.message AS m
         WHERE m.destination = allowed.destination AND m.available_at > now() AND m.available_at >= allowed.scheduled_from
           AND m.message_group IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.available_at, m.id
         LIMIT 1)
        -- end waiting
    ) AS waiting
)
SELECT delay_seconds, floor(extract(epoch FROM now()) * 1000)::bigint + delay_seconds * 1000 AS key
FROM needed
CROSS JOIN coming
-- Messages scheduled for ever earlier times would each add a wake. From eight on, a wake comes halfway and plans again.
CROSS JOIN LATERAL (
    SELECT greatest(ceil(extract(epoch FROM needed.at - now()) / CASE WHEN n_wakes < 8 THEN 1 ELSE 2 END), 1)::bigint AS delay_seconds
) AS delay
WHERE needed.at + interval '1 second' <= coalesce(coming.first_at, 'infinity')
