-- outbox.claim_groups
-- Lease the first due messages of message groups, of each group without a gap.
--   $1 uuid      claim token, fresh
--   $2 text      the relay's name, for operators
--   $3 bigint    lease, in milliseconds
--   $4 integer   fewest claims in a row, before this one, that a message may have lost
--   $5 integer   most of them
--   $6 text[]    destination of each group
--   $7 text[]    groups, each once
--   $8 integer[] quota of each: most messages to lease
--   $9 bigint    most bytes of payloads and headers; the first message comes in any case
--   $10 boolean  whether to return created_at and age_seconds (see expire.sql); else they are NULL
-- Returns what claim.sql returns, but for is_fresh.
-- Uses message_group_idx, message_pkey.
-- Never leases more than the quotas, nor a message while an earlier one of its group is unfinished and not in this
-- claim; for destinations see claim.sql. Groups that wait for something cost one look each.
WITH allowed AS MATERIALIZED (
    SELECT asked.destination, asked.message_group, asked.quota, asked.number,
           least((b.groups ->> asked.message_group)::bigint, b.unlisted_from) AS from_id
    -- begin bounds $6::text[]
    FROM outbox.bounds($6::text[], 0)
    -- end bounds
    AS b -- The first unread id is bound enough.
    JOIN unnest($6, $7::text[], $8::integer[]) WITH ORDINALITY AS asked (destination, message_group, quota, number)
        ON asked.destination = b.destination
    WHERE NOT EXISTS (
        SELECT FROM outbox.destination AS state
        WHERE state.name IN (asked.destination, '*')
          AND (state.paused_at IS NOT NULL
               OR (state.breaker_opened_at IS NOT NULL AND state.probe_token IS DISTINCT FROM $1::uuid))
    )
),
-- In this snapshot, no unfinished message of the group has an id below from_id. The comparison of rows starts the scan there, and the
-- upper bound ends it with the group. An equality on the group would let the planner walk the primary key instead.
unfinished AS MATERIALIZED (
    SELECT allowed.number, next.id, next.place, next.n_bytes, next.is_claimable
    FROM allowed
    CROSS JOIN LATERAL (
        SELECT in_order.*, row_number() OVER () AS place
        FROM (
            SELECT m.id,
                   coalesce(octet_length(m.payload), 0) + pg_column_size(m.headers) AS n_bytes,
                   m.dead_at IS NULL
                   AND (m.available_at IS NULL OR m.available_at <= now())
                   AND (m.locked_until IS NULL OR m.locked_until <= now())
                   AND m.lost_claims + (m.locked_until IS NOT NULL)::integer BETWEEN $4::integer AND $5::integer
                       AS is_claimable
            FROM outbox.message AS m
            WHERE m.destination = allowed.destination
              AND (m.message_group, m.id) >= (allowed.message_group, allowed.from_id)
              AND m.message_group <= allowed.message_group
              AND m.dispatched_at IS NULL
              AND (m.dead_at IS NULL OR m.holds_group)
            ORDER BY m.message_group, m.id
            LIMIT allowed.quota
        ) AS in_order
    ) AS next
    WHERE allowed.from_id IS NOT NULL
),
unbroken AS MATERIALIZED (
    SELECT number, id, place,
           -- The first messages of all groups come before their second ones, so that what fits has no gap.
           sum(n_bytes) OVER (ORDER BY place, number ROWS UNBOUNDED PRECEDING) <= greatest($9::bigint, n_bytes) AS fits
    FROM (
        SELECT unfinished.*, bool_and(is_claimable) OVER (PARTITION BY number ORDER BY place) AS is_unbroken
        FROM unfinished
    ) AS checked
    WHERE is_unbroken
),
-- A lock sees the newest version of a row, and the snapshot above an older one. So the conditions are asked again here,
-- and a row whose predecessor could not be locked is left: every disagreement errs towards leaving it.
locked AS MATERIALIZED (
    SELECT m.id
    FROM outbox.message AS m
    WHERE m.id = ANY (ARRAY(SELECT id FROM unbroken WHERE fits ORDER BY id))
      AND m.dispatched_at IS NULL
      AND m.dead_at IS NULL
      AND (m.available_at IS NULL OR m.available_at <= now())
      AND (m.locked_until IS NULL OR m.locked_until <= now())
      AND m.lost_claims + (m.locked_until IS NOT NULL)::integer BETWEEN $4::integer AND $5::integer
    FOR UPDATE OF m SKIP LOCKED
)
UPDATE outbox.message AS m
SET locked_until = now() + $3::bigint * interval '1 millisecond',
    claim_token = $1::uuid,
    claimed_by = $2::text,
    attempts = m.attempts + 1,
    lost_claims = m.lost_claims + (m.locked_until IS NOT NULL)::integer
WHERE m.id = ANY (ARRAY(
    SELECT id
    FROM (
        SELECT unbroken.id, unbroken.place,
               row_number() OVER (PARTITION BY unbroken.number ORDER BY unbroken.place) AS place_locked
        FROM unbroken
        WHERE (unbroken.id IN (SELECT id FROM locked)) IS TRUE -- IS TRUE makes it a hashed lookup, where a join would be a nested loop.
    ) AS held
    WHERE place = place_locked
))
RETURNING m.id, coalesce(m.sent_as, m.message_id) AS message_id,
          m.destination, m.message_type, m.message_group,
          coalesce(m.payload, '') AS payload,
          m.content_type, m.headers::text AS headers, m.correlation_id, m.traceparent, m.attempts,
          m.lost_claims, coalesce(m.last_error_code = 'no_outcome', false) AS was_alone,
          m.first_failed_at IS NOT NULL AS has_failed,
          CASE WHEN $10::boolean THEN m.created_at END AS created_at,
          m.tracestate, m.message_id AS row_message_id,
          EXISTS (SELECT FROM unbroken WHERE NOT fits) AS is_cut,
          date_part('epoch', now()) - date_part('epoch', m.first_failed_at) AS failing_seconds,
          CASE WHEN $10 THEN date_part('epoch', now()) - date_part('epoch',
              CASE WHEN m.first_failed_at IS NULL THEN greatest(m.created_at, m.available_at)
                   ELSE coalesce(m.first_due_at, m.first_failed_at) END)
          END AS age_seconds
