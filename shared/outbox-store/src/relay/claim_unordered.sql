-- outbox.claim_unordered
-- Do the work of claim.sql for destinations with unordered groups: lease due messages with or without a group, oldest first.
--   $1 to $10 as in claim.sql
-- Returns what claim.sql returns.
-- Uses message_fresh_idx, message_age_idx, message_pkey.
--
-- It differs from claim.sql in the subquery "oldest". It is a statement of its own, so that other destinations don't pay for planning it.
-- That subquery never reads a message that is scheduled for later, but it passes those that are leased or wait for a retry.
WITH open AS MATERIALIZED (
    SELECT asked.destination, asked.quota, asked.after, b.since_from
    FROM outbox.bounds($6::text[], 2000) AS b
    JOIN unnest($6, $7::integer[], $8::bigint[]) AS asked (destination, quota, after) ON asked.destination = b.destination
    WHERE NOT EXISTS (
        SELECT FROM outbox.destination AS state
        WHERE state.name IN (asked.destination, '*')
          AND (state.paused_at IS NOT NULL
               OR (state.breaker_opened_at IS NOT NULL AND state.probe_token IS DISTINCT FROM $1::uuid))
    )
),
-- The rows of the two indexes take turns (place), so that neither can hold the other back.
-- Destinations share the bytes in the same order. No payload is read before its message is leased.
chosen AS MATERIALIZED (
    SELECT due.id, sum(due.n_bytes) OVER (ORDER BY due.place, due.id ROWS UNBOUNDED PRECEDING) <= greatest($9::bigint, due.n_bytes) AS fits
    FROM open
    CROSS JOIN LATERAL (
        SELECT fresh.*, row_number() OVER () AS place
        FROM (
            SELECT m.id, coalesce(octet_length(m.payload), 0) + pg_column_size(m.headers) AS n_bytes
            FROM outbox.message AS m
            WHERE (m.destination, m.id) > (open.destination, open.after)
              AND m.destination <= open.destination
              AND m.message_group IS NULL
              AND m.available_at IS NULL
              AND m.dispatched_at IS NULL
              AND m.dead_at IS NULL
              AND (m.locked_until IS NULL OR m.locked_until <= now())
              AND m.lost_claims + (m.locked_until IS NOT NULL)::integer BETWEEN $4::integer AND $5::integer
            ORDER BY m.destination, m.id
            LIMIT open.quota
            FOR UPDATE OF m SKIP LOCKED
        ) AS fresh
        UNION ALL
        SELECT oldest.*, row_number() OVER () AS place
        FROM (
            SELECT m.id, coalesce(octet_length(m.payload), 0) + pg_column_size(m.headers) AS n_bytes
            FROM outbox.message AS m
            WHERE m.destination = open.destination
              AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) BETWEEN open.since_from AND now()
              AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL)
              AND (m.available_at IS NULL OR m.available_at <= now())
              AND m.dispatched_at IS NULL
              AND m.dead_at IS NULL
              AND (m.locked_until IS NULL OR m.locked_until <= now())
              AND m.lost_claims + (m.locked_until IS NOT NULL)::integer BETWEEN $4::integer AND $5::integer
            ORDER BY coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
            LIMIT open.quota
            FOR UPDATE OF m SKIP LOCKED
        ) AS oldest
        ORDER BY place, id
        LIMIT open.quota
    ) AS due
)
UPDATE outbox.message AS m
SET locked_until = now() + $3::bigint * interval '1 millisecond',
    claim_token = $1::uuid,
    claimed_by = $2::text,
    attempts = m.attempts + 1,
    lost_claims = m.lost_claims + (m.locked_until IS NOT NULL)::integer
WHERE m.id = ANY (ARRAY(SELECT id FROM chosen WHERE fits))
RETURNING m.id, coalesce(m.sent_as, m.message_id) AS message_id,
          m.destination, m.message_type, m.message_group,
          coalesce(m.payload, '') AS payload,
          m.content_type, m.headers::text AS headers, m.correlation_id, m.traceparent, m.attempts,
          m.lost_claims, coalesce(m.last_error_code = 'no_outcome', false) AS was_alone,
          m.first_failed_at IS NOT NULL AS has_failed,
          CASE WHEN $10::boolean THEN m.created_at END AS created_at,
          m.tracestate,
          m.message_group IS NULL AND m.available_at IS NULL AS is_fresh,
          EXISTS (SELECT FROM chosen WHERE NOT fits) AS is_cut,
          CASE WHEN $10 THEN date_part('epoch', now()) - date_part('epoch',
              CASE WHEN m.first_failed_at IS NULL THEN greatest(m.created_at, m.available_at)
                   ELSE coalesce(m.first_due_at, m.first_failed_at) END)
          END AS age_seconds
