-- outbox.mark_retry
-- Put claimed messages back for a later attempt, where this claim still holds them.
--   $1 uuid      claim token
--   $2 bigint[]  ids, ascending
--   $3 bigint[]  wait of each, in milliseconds from now
--   $4 boolean[] whether the attempt is given back
--   $5 text[]    error code of each
--   $6 text[]    error text of each, bounded by the caller
-- Returns the ids that carry this claim's mark now, those of an earlier try of the same mark included.
-- Uses message_pkey. mark_dispatched.sql says why there is no join, and why the guard stands in a CASE.
WITH outcomes AS MATERIALIZED (
    SELECT jsonb_object_agg(outcome.id, outcome) AS by_id
    FROM unnest($2::bigint[], $3::bigint[], $4::boolean[], $5::text[], $6::text[])
        AS outcome (id, delay_ms, gives_attempt_back, error_code, error)
),
marked AS (
    UPDATE outbox.message AS m
    SET (available_at, attempts, last_error_code, last_error) = (
            SELECT now() + outcome.delay_ms * interval '1 millisecond',
                   m.attempts - outcome.gives_attempt_back::integer,
                   outcome.error_code,
                   outcome.error
            FROM jsonb_to_record((SELECT by_id FROM outcomes) -> m.id::text)
                AS outcome (delay_ms bigint, gives_attempt_back boolean, error_code text, error text)
        ),
        -- The age for expire.sql must outlive available_at.
        first_due_at = CASE WHEN m.first_failed_at IS NULL THEN greatest(m.created_at, m.available_at) ELSE m.first_due_at END,
        lost_claims = 0,
        locked_until = NULL,
        first_failed_at = coalesce(m.first_failed_at, now())
    WHERE m.id = ANY ($2)
      AND CASE WHEN m.claim_token = $1 THEN m.locked_until IS NOT NULL END
    RETURNING m.id
)
SELECT id FROM marked
UNION ALL
SELECT m.id
FROM outbox.message AS m
WHERE m.id = ANY ($2)
  AND CASE WHEN m.claim_token = $1 THEN m.locked_until IS NULL END
