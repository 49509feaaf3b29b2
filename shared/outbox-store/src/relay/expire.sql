-- outbox.expire
-- Mark messages dead that have been due for longer than their destination's max_age. They never hold their group.
--   $1 text[]   destinations, each once
--   $2 bigint[] max_age of each, in seconds
--   $3 integer  most unleased messages to look at, of each destination in each index
--   $4 uuid     claim token, or NULL
--   $5 bigint[] ids of messages that this claim holds and has not sent. Their attempt is given back.
-- Returns id and destination of each message that expired.
-- Uses message_fresh_idx, message_age_idx, message_pkey. Waits for no lock, and leaves the messages that another relay holds.
--
-- A message's age counts from when it first became due. A retry overwrites available_at, so the first failure saves that time in
-- first_due_at. A redrive clears first_failed_at, which restarts the age. A row from before version 19 may lack that time.
--
-- The search can be late for a message that has failed, or that is older than those before it. Its next claim then expires it.
WITH found AS MATERIALIZED (
    SELECT oldest.id
    -- begin bounds $1::text[]
    FROM outbox.bounds($1::text[], 2000)
    -- end bounds
    AS b
    JOIN unnest($1, $2::bigint[]) AS asked (destination, max_age) ON asked.destination = b.destination
    CROSS JOIN LATERAL (
        (SELECT m.id, m.created_at
         FROM outbox.message AS m
         WHERE b.fresh_from IS NOT NULL
           AND (m.destination, m.id) >= (b.destination, b.fresh_from) AND m.destination <= b.destination
           AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
           AND (m.locked_until IS NULL OR m.locked_until <= now())
         ORDER BY m.destination, m.id
         LIMIT $3::integer)
        UNION ALL
        (SELECT m.id, coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
         FROM outbox.message AS m
         WHERE m.destination = b.destination
           AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
               BETWEEN b.since_from AND now() - asked.max_age * interval '1 second'
           AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
           AND (m.locked_until IS NULL OR m.locked_until <= now())
         ORDER BY 2
         LIMIT $3)
    ) AS oldest (id, since)
    WHERE $3 > 0
      AND oldest.since <= now() - asked.max_age * interval '1 second'
),
max_ages AS MATERIALIZED (
    SELECT jsonb_object($1, $2::text[]) AS by_name
),
-- A lock sees the newest version of a row, so all conditions are checked here. mark_dispatched.sql says why they stand in a CASE.
locked AS MATERIALIZED (
    SELECT m.id
    FROM outbox.message AS m
    WHERE m.id = ANY (ARRAY(SELECT id FROM found) || $5::bigint[])
      AND CASE WHEN m.dispatched_at IS NULL AND m.dead_at IS NULL
                    AND (m.locked_until IS NULL OR m.locked_until <= now() OR m.claim_token = $4::uuid)
          THEN CASE WHEN m.first_failed_at IS NULL THEN greatest(m.created_at, m.available_at)
                    ELSE coalesce(m.first_due_at, m.first_failed_at)
               END <= now() - ((SELECT by_name FROM max_ages) ->> m.destination)::bigint * interval '1 second'
          END
    FOR UPDATE OF m SKIP LOCKED
)
UPDATE outbox.message AS m
SET dead_at = now(),
    dead_reason = 'expired',
    last_error_code = 'expired',
    last_error = concat(
        'not sent within the destination''s max_age of ', (SELECT by_name FROM max_ages) ->> m.destination, ' s',
        '; the last attempt failed with ' || m.last_error_code,
        CASE WHEN m.lost_claims > 0 OR (m.locked_until IS NOT NULL AND (m.claim_token = $4) IS NOT TRUE)
            THEN '; a relay lost its claim, so the target may have the message'
        END),
    attempts = m.attempts - ((m.claim_token = $4) IS TRUE)::integer,
    first_failed_at = coalesce(m.first_failed_at, now()),
    first_due_at = NULL,
    locked_until = NULL,
    claim_token = NULL
WHERE m.id = ANY (ARRAY(SELECT id FROM locked))
RETURNING m.id, m.destination
