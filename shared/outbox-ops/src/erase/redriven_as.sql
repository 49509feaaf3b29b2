-- outbox.redriven_as
-- List the redrives that gave a new message id to a row that has had this one.
--   $1 uuid  the message id
-- Returns id, old_id and new_id, once for each such redrive.
WITH change AS MATERIALIZED (
    SELECT changed.key::bigint AS id, (changed.value ->> 'old')::uuid AS old_id, (changed.value ->> 'new')::uuid AS new_id
    FROM outbox.audit AS a
    CROSS JOIN LATERAL jsonb_each(a.details) AS changed
    WHERE a.action = 'redrive' AND a.details <> '{}' AND changed.value ? 'old' AND changed.value ? 'new'
)
SELECT id, old_id, new_id FROM change WHERE id IN (SELECT id FROM change WHERE $1::uuid IN (old_id, new_id))
