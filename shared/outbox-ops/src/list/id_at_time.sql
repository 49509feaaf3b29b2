-- outbox.id_at_time
-- Estimate which ids were drawn at a time. It proves nothing, because a later id can have an old created_at.
--   $1 bigint  the time, in microseconds since 1970
-- Returns low and high, which are at most 1,000 apart, or 0 if there are no messages.
-- A replay's copy has its original's created_at, so the time of its sending stands in.
-- The probe compares with a plain bigint. Under row security, Postgres 19 would not use the index for a cast.
-- Uses message_pkey. Walks it on purpose, for twenty rows at each halving.
WITH RECURSIVE search (low, high) AS (
    SELECT (SELECT id FROM outbox.message ORDER BY id LIMIT 1)::numeric - 1, (SELECT id FROM outbox.message ORDER BY id DESC LIMIT 1)::numeric
    UNION ALL
    SELECT CASE WHEN probe.is_later THEN low ELSE middle END, CASE WHEN probe.is_later THEN middle ELSE high END
    FROM search
    CROSS JOIN LATERAL CAST(div(low + high, 2) AS bigint) AS middle
    CROSS JOIN LATERAL (
        SELECT max(inserted_at) > timestamptz 'epoch' + $1::bigint * interval '1 microsecond' AS is_later
        FROM (
            SELECT CASE WHEN m.replay_id IS NULL THEN m.created_at ELSE coalesce(m.dispatched_at, m.dead_at, now()) END AS inserted_at
            FROM outbox.message AS m
            WHERE m.id <= middle
            ORDER BY m.id DESC
            LIMIT 20
        ) AS previous
    ) AS probe
    WHERE high - low > 1000
)
SELECT coalesce(max(low), 0)::bigint AS low, coalesce(min(high), 0)::bigint AS high
FROM search
