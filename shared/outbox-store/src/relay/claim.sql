-- outbox.claim
-- Lease due messages without a group: of each destination at most its quota, fresh and retrying ones in turns.
--   $1 uuid      claim token, fresh
--   $2 text      the relay's name, for operators
--   $3 bigint    lease, in milliseconds
--   $4 integer   fewest claims in a row, before this one, that a message may have lost
--   $5 integer   most of them
--   $6 text[]    destinations
--   $7 integer[] quota of each: most messages to lease
--   $8 bigint[]  of each the id to continue after, for fresh messages. Whatever lies before it waits for a claim that begins
--                there: a lower id can commit later. It skips the messages that this run has claimed already.
--   $9 bigint    most bytes of payloads and headers; the first message comes in any case
--   $10 boolean  whether to return created_at and age_seconds (see expire.sql); else they are NULL
-- Returns the leased messages in no order, with their attempt number, and:
--   lost_claims  earlier claims in a row that ended without an outcome. A lease that is still in the row counts as one.
--   was_alone    isolate.sql has noted that it was sent alone
--   has_failed   an attempt has failed since it was enqueued or redriven
--   row_message_id  the row's own column, where message_id may be that of a replay's original
--   is_fresh     it was never put back
--   is_cut       the limit on bytes has left messages out (the same in every row)
--   failing_seconds  the time since its first failure, or NULL
-- A NULL payload, which only a load with disabled triggers leaves, is returned empty, so that only its message becomes dead.
-- Uses message_fresh_idx, message_scheduled_idx, message_pkey.
-- Never leases more than the quotas, nor a row that another relay holds, nor one of a destination that is paused or whose
-- breaker is open, unless this claim probes it (probe.sql).
--
-- A trial of an open breaker prefers a message that has never failed, and then the retry that has been due for longest. A failure
-- makes its message due later, so a message that AWS always fails can't take every trial. A trial looks at the first 100 retries
-- only. Where groups are unordered those are always the oldest, so 100 such messages would hide the later retries.
--
-- Fresh messages are found by a comparison of rows. With an equality on the destination, the primary key would give their order
-- too, and the statistics of a drained table make that walk over all history look as cheap as the partial index.
--
-- claim_unordered.sql has other lines for the marked variant.
WITH allowed AS MATERIALIZED (
    SELECT asked.destination, asked.quota, asked.after, b.scheduled_from, b.since_from,
           EXISTS (
               SELECT FROM outbox.destination AS state WHERE state.name = asked.destination AND state.probe_token = $1::uuid
           ) AS is_trial
    -- begin bounds $6::text[]
    FROM outbox.bounds($6::text[], 2000)
    -- end bounds
    AS b
    JOIN unnest($6, $7::integer[], $8::bigint[]) AS asked (destination, quota, after) ON asked.destination = b.destination
    WHERE NOT EXISTS (
        SELECT FROM outbox.destination AS state
        WHERE state.name IN (asked.destination, '*')
          AND (state.paused_at IS NOT NULL
               OR (state.breaker_opened_at IS NOT NULL AND state.probe_token IS DISTINCT FROM $1::uuid))
    )
),
-- Fresh and retrying rows take turns (place), so that neither can hold the other back.
-- Destinations share the bytes in the same order. No payload is read before its message is leased.
chosen AS MATERIALIZED (
    SELECT due.id, sum(due.n_bytes) OVER (ORDER BY due.place, due.id ROWS UNBOUNDED PRECEDING) <= greatest($9::bigint, due.n_bytes) AS fits
    FROM allowed
    CROSS JOIN LATERAL (
        SELECT fresh.id, fresh.n_bytes, row_number() OVER () AS place, NULL::timestamptz AS rank_in_trial
        FROM (
            SELECT m.id, coalesce(octet_length(m.payload), 0) + pg_column_size(m.headers) AS n_bytes
            FROM outbox.message AS m
            WHERE (m.destination, m.id) > (allowed.destination, allowed.after)
              AND m.destination <= allowed.destination
              AND m.message_group IS NULL
              AND m.available_at IS NULL
              AND m.dispatched_at IS NULL
              AND m.dead_at IS NULL
              AND (m.locked_until IS NULL OR m.locked_until <= now())
              AND m.lost_claims + (m.locked_until IS NOT NULL)::integer BETWEEN $4::integer AND $5::integer
            ORDER BY m.destination, m.id
            LIMIT allowed.quota
            FOR UPDATE OF m SKIP LOCKED
        ) AS fresh
        UNION ALL
        SELECT retrying.id, retrying.n_bytes, row_number() OVER () AS place, retrying.rank_in_trial
        FROM (
            SELECT m.id, coalesce(octet_length(m.payload), 0) + pg_column_size(m.headers) AS n_bytes,
                   CASE WHEN allowed.is_trial AND m.first_failed_at IS NOT NULL THEN m.available_at END AS rank_in_trial
            FROM outbox.message AS m
            WHERE m.destination = allowed.destination
              AND m.dispatched_at IS NULL
              AND m.dead_at IS NULL
              AND (m.locked_until IS NULL OR m.locked_until <= now())
              AND m.lost_claims + (m.locked_until IS NOT NULL)::integer BETWEEN $4::integer AND $5::integer
              -- begin variant
              AND m.message_group IS NULL
              AND m.available_at BETWEEN allowed.scheduled_from AND now()
            ORDER BY m.available_at, m.id
              -- end variant
            LIMIT CASE WHEN allowed.is_trial THEN greatest(allowed.quota, 100) ELSE allowed.quota END
            FOR UPDATE OF m SKIP LOCKED
        ) AS retrying
        ORDER BY rank_in_trial NULLS FIRST, place, id
        LIMIT allowed.quota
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
          m.tracestate, m.message_id AS row_message_id,
          m.message_group IS NULL AND m.available_at IS NULL AS is_fresh,
          EXISTS (SELECT FROM chosen WHERE NOT fits) AS is_cut,
          date_part('epoch', now()) - date_part('epoch', m.first_failed_at) AS failing_seconds,
          CASE WHEN $10 THEN date_part('epoch', now()) - date_part('epoch',
              CASE WHEN m.first_failed_at IS NULL THEN greatest(m.created_at, m.available_at)
                   ELSE coalesce(m.first_due_at, m.first_failed_at) END)
          END AS age_seconds
