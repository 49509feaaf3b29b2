-- outbox.all_replays
-- List the replays that have copied anything, oldest first.
-- Returns id and has_new_ids.
SELECT id, selection ->> 'ids' = 'new' IS TRUE AS has_new_ids
FROM outbox.audit
WHERE changed_ids IS NULL AND action = 'replay' AND n_messages > 0
ORDER BY id
