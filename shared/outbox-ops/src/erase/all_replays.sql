-- outbox.all_replays
-- List the replays that have copied anything, oldest first.
-- Returns id, has_new_ids and keeps_destinations, which says that each of its copies is still in its original's destination.
SELECT id, selection ->> 'ids' = 'new' IS TRUE AS has_new_ids,
       NOT selection ? 'to' AND id > (SELECT coalesce(max(id), 0) FROM outbox.audit WHERE action = 'reroute') AS keeps_destinations
FROM outbox.audit
WHERE changed_ids IS NULL AND action = 'replay' AND n_messages > 0
ORDER BY id
