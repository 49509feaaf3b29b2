-- outbox.replay_with_new_ids
-- Find the latest replay that may have copied one of these messages under a new message id.
--   $1 uuid[]  message ids
-- Returns its id, or NULL.
SELECT max(a.id) AS id
FROM outbox.audit AS a
LEFT JOIN outbox.replay AS r ON r.id = a.id
WHERE a.action = 'replay' AND a.selection ->> 'ids' = 'new' AND a.n_messages > 0
  AND coalesce(r.stepped_at, 'infinity') >= (
      SELECT min(coalesce((SELECT min(m.created_at) FROM outbox.message AS m WHERE m.message_id = given.id), '-infinity'))
      FROM unnest($1::uuid[]) AS given (id)
  )
