-- outbox.waits
-- Say what the due and retrying messages of these destinations wait for, apart from a pause or a breaker. It looks at a sample,
-- which always includes each destination's oldest message.
--   $1 text[]  destinations
--   $2 bigint  how many rows of each kind of index to look at, shared among the destinations
-- Returns destination, reason (as in not_sent.sql), n_messages and oldest_seconds. The other columns describe the message that
-- the oldest one waits for, which may be itself: id, message_group, error_code and next_seconds (until its time comes).
-- Uses message_fresh_idx, message_scheduled_idx, message_age_idx and message_group_idx.
WITH named AS MATERIALIZED (
    SELECT destination COLLATE "C" AS destination, fresh_from, scheduled_from, since_from, groups, unlisted_from,
           greatest($2::bigint / count(*) OVER (), 100) AS n_rows,
           (SELECT greatest(count(*), 1) FROM jsonb_object_keys(groups)) AS n_groups
    FROM outbox.bounds($1::text[])
),
sampled AS MATERIALIZED (
    SELECT named.destination, m.*,
           coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) AS since,
           least((named.groups ->> m.message_group)::bigint, named.unlisted_from) AS group_from
    FROM named
    CROSS JOIN LATERAL (
        (SELECT m.id, m.message_group, m.created_at, m.available_at, m.first_failed_at, m.locked_until, m.last_error_code
         FROM outbox.message AS m
         WHERE named.fresh_from IS NOT NULL
           AND (m.destination, m.id) >= (named.destination, named.fresh_from) AND m.destination <= named.destination
           AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.destination, m.id
         LIMIT named.n_rows)
        UNION
        -- A scan by age visits all that was sent since the oldest got stuck, so it goes on only if the groups are not listed.
        (SELECT m.id, m.message_group, m.created_at, m.available_at, m.first_failed_at, m.locked_until, m.last_error_code
         FROM outbox.message AS m
         WHERE m.destination = named.destination
           AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) BETWEEN named.since_from AND now()
           AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
         LIMIT CASE WHEN named.unlisted_from IS NULL THEN 1 ELSE named.n_rows END)
        UNION
        -- Each group gets a share, so that a long one hides no other.
        (SELECT m.*
         FROM jsonb_each_text(named.groups) AS listed
         CROSS JOIN LATERAL (
             SELECT m.id, m.message_group, m.created_at, m.available_at, m.first_failed_at, m.locked_until, m.last_error_code
             FROM outbox.message AS m
             WHERE m.destination = named.destination
               AND (m.message_group, m.id) >= (listed.key, listed.value::bigint) AND m.message_group <= listed.key
               AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group) AND m.dead_reason IS NULL
             ORDER BY m.message_group, m.id
             LIMIT greatest(named.n_rows / named.n_groups, 5)
         ) AS m
         WHERE named.unlisted_from IS NULL
         LIMIT named.n_rows)
        UNION
        (SELECT m.id, m.message_group, m.created_at, m.available_at, m.first_failed_at, m.locked_until, m.last_error_code
         FROM outbox.message AS m
         WHERE named.unlisted_from IS NULL
           AND m.destination = named.destination AND m.available_at >= named.scheduled_from
           AND m.message_group IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.available_at, m.id
         LIMIT named.n_rows)
    ) AS m
),
-- A message of a group waits for whatever the group's first message waits for.
explained AS (
    SELECT sampled.destination, sampled.message_group, sampled.since, head.id, head.available_at, head.last_error_code,
           CASE
               WHEN head.is_dead THEN 'behind_dead'
               WHEN head.first_failed_at IS NOT NULL THEN 'retrying'
               WHEN head.available_at > now() THEN 'behind_scheduled'
               WHEN head.locked_until > now() THEN 'claimed'
               ELSE 'due'
           END AS reason
    FROM sampled
    CROSS JOIN LATERAL (
        SELECT sampled.id, sampled.available_at, sampled.first_failed_at, sampled.locked_until, sampled.last_error_code,
               false AS is_dead
        WHERE sampled.message_group IS NULL
        UNION ALL
        -- The scan needs no upper bound: it finds the message itself if no other is before it.
        (SELECT m.id, m.available_at, m.first_failed_at, m.locked_until, m.last_error_code, m.dead_at IS NOT NULL
         FROM outbox.message AS m
         WHERE sampled.message_group IS NOT NULL
           AND m.destination = sampled.destination AND m.message_group IS NOT NULL
           AND (m.message_group, m.id) >= (sampled.message_group, sampled.group_from)
           AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
         ORDER BY m.message_group, m.id
         LIMIT 1)
    ) AS head
    WHERE sampled.since <= now()
)
SELECT DISTINCT ON (destination, reason)
       destination, reason,
       count(*) OVER (PARTITION BY destination, reason) AS n_messages,
       (extract(epoch FROM now()) - extract(epoch FROM since))::double precision AS oldest_seconds,
       id, message_group, last_error_code AS error_code,
       -- Subtracting the times themselves would fail for an infinite one.
       greatest(extract(epoch FROM available_at) - extract(epoch FROM now()), 0)::double precision AS next_seconds
FROM explained
ORDER BY destination, reason, since, id
