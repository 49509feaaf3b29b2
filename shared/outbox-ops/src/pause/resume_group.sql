-- outbox.resume_group
-- Resume a message group without the dead messages that hold it, and record who asked for it and why.
--   $1 text  destination
--   $2 text  message group
--   $3 text  actor
--   $4 text  reason
--   $5 text  changes nothing unless a message that died at this time, as show prints it, still holds the group; or NULL
-- Returns how many messages held it, or 0 if nothing changed. They stay dead.
-- Uses message_held_idx.
WITH freed AS (
    UPDATE outbox.message AS m
    SET holds_group = false
    WHERE m.holds_group
      AND m.destination >= $1::text
      AND m.destination <= $1
      AND m.message_group = $2::text
      AND ($5::text IS NULL OR $5 IN (
          SELECT to_char(seen.dead_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.MS"Z"')
          FROM outbox.message AS seen
          WHERE seen.holds_group AND seen.destination >= $1 AND seen.destination <= $1 AND seen.message_group = $2
      ))
    RETURNING m.id
),
counted AS (
    SELECT count(*) AS n_messages, range_agg(int8range(id, id, '[]')) AS changed_ids FROM freed
),
audited AS (
    INSERT INTO outbox.audit (actor, action, selection, n_messages, reason, changed_ids)
    SELECT $3::text, 'resume', jsonb_build_object('destination', $1, 'message_group', $2), n_messages, $4::text, changed_ids
    FROM counted
    WHERE n_messages > 0
)
SELECT n_messages FROM counted
