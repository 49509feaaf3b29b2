-- outbox.waits
-- Say what the due and retrying messages of these destinations wait for, apart from a pause or a breaker. It looks at a sample,
-- which always includes each destination's oldest message.
--   $1 text[]  destinations
--   $2 bigint  how many rows of each kind of index to look at, shared among the destinations
-- Returns destination, reason (as in not_sent.sql), n_messages and oldest_seconds. The other columns describe the message that
-- the oldest one waits for, which may be itself: id, message_group (if ordered), error_code and next_seconds (until its time comes).
-- Uses message_fresh_idx, message_scheduled_idx, message_age_idx and message_group_idx.
WITH named AS MATERIALIZED (
    SELECT b.destination COLLATE "C" AS destination, b.fresh_from, b.scheduled_from, b.since_from, b.unlisted_from, b.n_rows,
           b.groups || heads.groups AS groups, heads.n_groups,
           (SELECT state.ordered_groups FROM outbox.destination AS state WHERE state.name = b.destination) IS NOT FALSE AS is_ordered
    FROM (SELECT *, greatest($2::bigint / count(*) OVER (), 10) AS n_rows
          -- begin bounds $1::text[]
          FROM outbox.bounds($1::text[])
          -- end bounds
          AS bounds
          ) AS b
    -- Without a bookmark, the bounds list no groups.
    CROSS JOIN LATERAL (
        SELECT coalesce(jsonb_object_agg(head.message_group, head.id), '{}') AS groups, greatest(count(*), 1) AS n_groups
        FROM outbox.group_heads(b.destination, b.groups, b.unlisted_from, '', b.n_rows) AS head
    ) AS heads
),
sampled AS MATERIALIZED (
    SELECT named.destination, m.id, m.available_at, m.first_failed_at, m.locked_until, m.last_error_code,
           CASE WHEN named.is_ordered THEN m.message_group END AS message_group,
           coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) AS since,
           CASE WHEN m.message_group IS NULL OR NOT named.is_ordered THEN m.id END AS ungrouped_id,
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
        -- A scan by age visits all that was sent since the oldest got stuck, so it goes on only if the bounds don't list all groups.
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
         LIMIT named.n_rows)
        UNION
        (SELECT m.id, m.message_group, m.created_at, m.available_at, m.first_failed_at, m.locked_until, m.last_error_code
         FROM outbox.message AS m
         WHERE m.destination = named.destination AND m.available_at >= named.scheduled_from
           AND m.message_group IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.available_at, m.id
         LIMIT named.n_rows)
    ) AS m
),
-- A message of a group waits for whatever the group's first message waits for. So the oldest stands for its group.
oldest AS (
    SELECT DISTINCT ON (destination, message_group, ungrouped_id)
           *, count(*) OVER (PARTITION BY destination, message_group, ungrouped_id) AS n_messages
    FROM sampled
    WHERE since <= now()
    ORDER BY destination, message_group, ungrouped_id, since
),
explained AS (
    SELECT oldest.destination, oldest.message_group, oldest.since, oldest.n_messages, head.id, head.available_at, head.last_error_code,
           CASE
               WHEN head.is_dead THEN 'behind_dead'
               WHEN head.first_failed_at IS NOT NULL THEN 'retrying'
               WHEN head.available_at > now() THEN 'behind_scheduled'
               WHEN head.locked_until > now() THEN 'claimed'
               ELSE 'due'
           END AS reason
    FROM oldest
    CROSS JOIN LATERAL (
        SELECT oldest.id, oldest.available_at, oldest.first_failed_at, oldest.locked_until, oldest.last_error_code,
               false AS is_dead
        WHERE oldest.message_group IS NULL
        UNION ALL
        -- The scan needs no upper bound: it finds the message itself if no other is before it.
        (SELECT m.id, m.available_at, m.first_failed_at, m.locked_until, m.last_error_code, m.dead_at IS NOT NULL
         FROM outbox.message AS m
         WHERE oldest.message_group IS NOT NULL
           AND m.destination = oldest.destination AND m.message_group IS NOT NULL
           AND (m.message_group, m.id) >= (oldest.message_group, oldest.group_from)
           AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
         ORDER BY m.message_group, m.id
         LIMIT 1)
    ) AS head
)
SELECT DISTINCT ON (destination, reason)
       destination, reason,
       (sum(n_messages) OVER (PARTITION BY destination, reason))::bigint AS n_messages,
       (extract(epoch FROM now()) - extract(epoch FROM since))::double precision AS oldest_seconds,
       id, message_group, last_error_code AS error_code,
       -- Subtracting the times themselves would fail for an infinite one.
       greatest(extract(epoch FROM available_at) - extract(epoch FROM now()), 0)::double precision AS next_seconds
FROM explained
ORDER BY destination, reason, since, id
