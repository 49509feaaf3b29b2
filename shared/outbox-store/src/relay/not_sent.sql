-- outbox.not_sent
-- Count the unfinished messages by destination and by the reason why they wait.
--   $1 text[]  destinations that the relay has in its settings
--   $2 bigint  most messages to look at, shared among the destinations
--   $3 bigint  milliseconds since the relay started: what was enqueued later is not waited for
-- Returns destination, reason, error_code, n_messages, is_bounded (the destination may have more), id (the first of them, or the
-- message of their group that they wait for), next_seconds and last_seconds (until the first and the last of them may go on by
-- themselves; NULL if a person must act).
-- Uses message_fresh_idx, message_age_idx and message_group_idx.
--
-- The first part finds the reasons that stop a whole destination.
WITH state AS MATERIALIZED (
    SELECT named.destination COLLATE "C" AS destination, named.fresh_from, named.since_from, named.groups, named.unlisted_from,
           greatest($2::bigint / count(*) OVER (), 100) AS n_rows,
           CASE
               WHEN own.paused_at IS NOT NULL THEN 'paused'
               WHEN named.destination <> ALL ($1::text[]) THEN 'not_in_settings'
               WHEN every.paused_at IS NOT NULL THEN 'all_paused'
               WHEN own.breaker_opened_at IS NOT NULL THEN 'breaker_open'
           END AS reason,
           own.last_error_code,
           own.probe_at,
           own.ordered_groups IS NOT FALSE AS is_ordered
    -- begin bounds NULL
    FROM outbox.bounds(NULL)
    -- end bounds
    AS named
    LEFT JOIN outbox.destination AS own ON own.name = named.destination
    LEFT JOIN outbox.destination AS every ON every.name = '*'
),
-- The second index puts merely scheduled messages last, so they can't hide any others.
unfinished AS MATERIALIZED (
    SELECT state.destination, state.n_rows, state.reason, state.last_error_code, state.probe_at, kept.id,
           CASE WHEN state.is_ordered THEN kept.message_group END AS message_group,
           kept.available_at, kept.locked_until, kept.error_code,
           least((state.groups ->> kept.message_group)::bigint, state.unlisted_from) AS group_from,
           kept.first_failed_at IS NOT NULL AS has_failed,
           kept.available_at > now() AND kept.first_failed_at IS NULL AS is_scheduled,
           kept.created_at > now() - $3::bigint * interval '1 millisecond' AS is_newer
    FROM state
    CROSS JOIN LATERAL (
        (SELECT m.id, m.message_group, m.available_at, m.locked_until, m.first_failed_at, m.created_at,
                m.last_error_code AS error_code
         FROM outbox.message AS m
         WHERE state.fresh_from IS NOT NULL
           AND (m.destination, m.id) >= (state.destination, state.fresh_from) AND m.destination <= state.destination
           AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.destination, m.id
         LIMIT state.n_rows)
        UNION ALL
        (SELECT m.id, m.message_group, m.available_at, m.locked_until, m.first_failed_at, m.created_at,
                m.last_error_code
         FROM outbox.message AS m
         WHERE m.destination = state.destination AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) >= state.since_from
           AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL)
           AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
         LIMIT state.n_rows)
    ) AS kept
),
-- A message of an ordered group waits for what its group's first one waits for.
explained AS (
    SELECT unfinished.destination, unfinished.n_rows, unfinished.last_error_code, unfinished.probe_at,
           CASE WHEN unfinished.is_scheduled THEN unfinished.id ELSE head.id END AS id,
           CASE WHEN unfinished.is_scheduled THEN unfinished.available_at ELSE head.available_at END AS available_at,
           head.locked_until,
           head.error_code,
           CASE
               WHEN unfinished.reason = 'not_in_settings' THEN unfinished.reason
               WHEN unfinished.is_scheduled THEN 'scheduled'
               WHEN unfinished.reason IS NOT NULL THEN unfinished.reason
               WHEN head.is_dead THEN 'behind_dead'
               WHEN head.available_at > now() AND NOT head.has_failed THEN 'behind_scheduled'
               WHEN unfinished.is_newer THEN 'newer'
               WHEN head.locked_until > now() THEN 'claimed'
               WHEN head.available_at > now() THEN 'retrying'
               ELSE 'due'
           END AS reason
    FROM unfinished
    CROSS JOIN LATERAL (
        SELECT unfinished.id, unfinished.available_at, unfinished.locked_until, unfinished.error_code,
               unfinished.has_failed, false AS is_dead
        WHERE unfinished.message_group IS NULL
        UNION ALL
        -- The scan needs no upper bound: it finds the message itself if no other is before it.
        (SELECT m.id, m.available_at, m.locked_until, m.last_error_code, m.first_failed_at IS NOT NULL, m.dead_at IS NOT NULL
         FROM outbox.message AS m
         WHERE unfinished.message_group IS NOT NULL
           AND m.destination = unfinished.destination AND m.message_group IS NOT NULL
           AND (m.message_group, m.id) >= (unfinished.message_group, unfinished.group_from)
           AND m.dispatched_at IS NULL
           AND (m.dead_at IS NULL OR m.holds_group)
         ORDER BY m.message_group, m.id
         LIMIT 1)
    ) AS head
),
timed AS (
    SELECT destination, reason, id, n_rows,
           CASE reason
               WHEN 'breaker_open' THEN last_error_code
               WHEN 'behind_dead' THEN error_code
               WHEN 'retrying' THEN error_code
           END AS error_code,
           -- An infinite time never comes, so a person must act.
           extract(epoch FROM CASE reason
               WHEN 'breaker_open' THEN nullif(probe_at, 'infinity')
               WHEN 'claimed' THEN nullif(locked_until, 'infinity')
               WHEN 'due' THEN now()
               WHEN 'retrying' THEN nullif(available_at, 'infinity')
               WHEN 'scheduled' THEN nullif(available_at, 'infinity')
               WHEN 'behind_scheduled' THEN nullif(available_at, 'infinity')
           END - now())::double precision AS in_seconds
    FROM explained
)
SELECT destination, reason, error_code,
       count(*) AS n_messages,
       sum(count(*)) OVER (PARTITION BY destination) >= min(n_rows) AS is_bounded,
       min(id) AS id,
       min(in_seconds) AS next_seconds,
       max(in_seconds) AS last_seconds
FROM timed
GROUP BY destination, reason, error_code
ORDER BY destination, reason, error_code
