-- outbox.release
-- Release claimed messages that were never sent. They can be claimed at once, and their attempt is given back.
-- It removes the note of isolate.sql, because a message must not die of an attempt that was never made.
--   $1 uuid     claim token
--   $2 bigint[] ids, ascending
-- Returns the ids that this claim has released, including those of an earlier try.
-- Uses message_pkey. mark_dispatched.sql says why there is no join, and why the guard stands in a CASE.
WITH marked AS (
    UPDATE outbox.message AS m
    SET attempts = m.attempts - 1,
        locked_until = NULL,
        last_error_code = nullif(m.last_error_code, 'no_outcome'),
        last_error = CASE WHEN m.last_error_code = 'no_outcome' THEN NULL ELSE m.last_error END
    WHERE m.id = ANY ($2::bigint[])
      AND CASE WHEN m.claim_token = $1 THEN m.locked_until IS NOT NULL END
    RETURNING m.id
)
SELECT id FROM marked
UNION ALL
SELECT m.id
FROM outbox.message AS m
WHERE m.id = ANY ($2)
  AND CASE WHEN m.claim_token = $1 THEN m.locked_until IS NULL END
