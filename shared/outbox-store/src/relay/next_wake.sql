-- outbox.next_wake
-- Find when a relay is needed next: for a scheduled message, a retry, an expiring lease or a breaker's probe.
--   $1 text[] the relay's destinations
--   $2 bigint key of the delayed wake that started this run, or 0. It may have come a moment early.
--   $3 bigint seconds to wait for messages that are due already, because recent runs could not send them
-- Returns delay_seconds and key (the due time, in milliseconds since 1970) of the wake to send. Returns no row if nothing waits, or
-- if a wake on its way comes in time. Forgets the wakes that have arrived.
-- Uses message_fresh_idx, message_scheduled_idx, message_age_idx and message_group_idx, a limited number of steps for each destination.
WITH forgotten AS (
    DELETE FROM outbox.wake WHERE due_at <= now() OR extract(epoch FROM due_at) * 1000 = $2::bigint
),
coming AS MATERIALIZED (
    SELECT min(due_at) AS first_at, count(*) AS n_wakes
    FROM outbox.wake WHERE due_at > now() AND extract(epoch FROM due_at) * 1000 <> $2::bigint
),
open AS MATERIALIZED (
    SELECT asked.destination, (SELECT state.probe_at FROM outbox.destination AS state WHERE state.name = asked.destination)
    FROM unnest($1::text[]) AS asked (destination)
    WHERE NOT EXISTS (SELECT FROM outbox.destination AS state WHERE state.name IN (asked.destination, '*') AND state.paused_at IS NOT NULL)
),
needed AS MATERIALIZED (
    SELECT min(CASE WHEN greatest(waiting.until, open.probe_at) > now()
                    THEN least(greatest(waiting.until, open.probe_at), now() + interval '1 day')
                    ELSE now() + $3::bigint * interval '1 second' END) AS at
    FROM open
    CROSS JOIN LATERAL (
        WITH RECURSIVE oldest AS (
            SELECT coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) AS since
            FROM outbox.message AS m
            WHERE m.destination >= open.destination AND m.destination <= open.destination
              AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
            ORDER BY m.destination, coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
            LIMIT 1
        ),
        -- The first message of each group, unless everything is scheduled for later. Appending U+0001 gives the next possible name.
        head (next_group, until, is_alive, place) AS (
            SELECT '' COLLATE "C", NULL::timestamptz, false, 0 FROM oldest WHERE since <= now()
            UNION ALL
            SELECT m.message_group || chr(1), greatest(m.available_at, m.locked_until), m.dead_at IS NULL, head.place + 1
            FROM head
            CROSS JOIN LATERAL (
                SELECT m.message_group, m.available_at, m.locked_until, m.dead_at
                FROM outbox.message AS m
                WHERE m.destination >= open.destination AND m.destination <= open.destination AND m.message_group >= head.next_group
                  AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
                ORDER BY m.destination, m.message_group, m.id
                LIMIT 1
            ) AS m
            WHERE head.place <= 5000
        )
        SELECT since AS until FROM oldest WHERE since > now()
        UNION ALL
        SELECT until FROM head WHERE is_alive
        UNION ALL
        SELECT now() + greatest($3::bigint, 10) * interval '1 second' FROM head WHERE place > 5000 -- Too many groups to know, so poll.
        UNION ALL
        (SELECT m.locked_until
         FROM outbox.message AS m
         WHERE m.destination >= open.destination AND m.destination <= open.destination
           AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.destination, m.id
         LIMIT 5000)
        UNION ALL
        (SELECT greatest(m.available_at, m.locked_until)
         FROM outbox.message AS m
         WHERE m.destination >= open.destination AND m.destination <= open.destination
           AND m.message_group IS NULL AND m.available_at IS NOT NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.destination, m.available_at, m.id
         LIMIT 5000)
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
