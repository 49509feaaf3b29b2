-- outbox.cancel
-- Delete a message that no relay has claimed.
--   $1 bigint  its row id, or NULL
--   $2 text    otherwise its destination
--   $3 uuid    and its message id
-- Returns outcome: cancelled, too_late or not_found.
SELECT CASE WHEN $1::bigint IS NULL THEN outbox.cancel($2::text, $3::uuid) ELSE outbox.cancel($1) END AS outcome
