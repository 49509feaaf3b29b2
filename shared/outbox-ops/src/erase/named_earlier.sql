-- outbox.named_earlier
-- List the messages that unfinished erasures have named by these ids. So they can be finished after the purge has deleted the rows.
--   $1 bigint[]  ids
-- Returns id, message_id, destination and is_copy.
SELECT DISTINCT named.id, named.message_id, named.destination, named.is_copy
FROM outbox.audit AS a
CROSS JOIN LATERAL jsonb_to_recordset(a.selection -> 'messages') AS named (id bigint, message_id uuid, destination text, is_copy boolean)
WHERE a.action = 'erase' AND a.selection -> 'unfinished' IS NOT NULL AND named.id = ANY ($1::bigint[])
