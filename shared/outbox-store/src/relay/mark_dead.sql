-- outbox.mark_dead
-- Give claimed messages up, where this claim still holds them. They stay until a person redrives them.
--   $1 uuid     claim token
--   $2 bigint[] ids, ascending
--   $3 text[]   reason of each
--   $4 text[]   error code of each
--   $5 text[]   error text of each, bounded by the caller
--   $6 boolean[] whether each keeps the rest of its group waiting
-- Returns the ids that carry this claim's mark now, those of an earlier try of the same mark included.
-- A mark that is repeated, because its answer was lost, leaves a group that was resumed meanwhile as it is.
-- Uses message_pkey. mark_dispatched.sql says why there is no join, and why the guard stands in a CASE.
WITH outcomes AS MATERIALIZED (
    SELECT jsonb_object_agg(outcome.id, outcome) AS by_id
    FROM unnest($2::bigint[], $3::text[], $4::text[], $5::text[], $6::boolean[])
        AS outcome (id, reason, error_code, error, holds_group)
),
marked AS (
    UPDATE outbox.message AS m
    SET (dead_reason, holds_group, last_error_code, last_error) = (
            SELECT outcome.reason,
                   CASE
                       WHEN m.dead_at IS NULL THEN outcome.holds_group AND m.message_group IS NOT NULL
                       ELSE m.holds_group
                   END,
                   outcome.error_code,
                   outcome.error
            FROM jsonb_to_record((SELECT by_id FROM outcomes) -> m.id::text)
                AS outcome (reason text, error_code text, error text, holds_group boolean)
        ),
        -- end_holds.sql goes by the age, which would otherwise restart with first_failed_at.
        first_due_at = CASE WHEN m.first_failed_at IS NULL THEN greatest(m.created_at, m.available_at) ELSE m.first_due_at END,
        dead_at = coalesce(m.dead_at, now()),
        first_failed_at = coalesce(m.first_failed_at, now())
    WHERE m.id = ANY ($2)
      AND CASE WHEN m.claim_token = $1 THEN m.dispatched_at IS NULL END
    RETURNING m.id
)
SELECT id FROM marked
