-- outbox.unread_by_replays
-- Find the message ids that unfinished replays have yet to read from the table, whatever their filters.
-- Returns replays, and ids as the text of an int8multirange.
-- The table has one row for each replay. Plans that 0.7.0 to 0.11.0 have saved may call the last id end_id.
SELECT coalesce(array_agg(r.id ORDER BY r.id), '{}') AS replays,
       coalesce(range_agg(int8range(unread.after_id, unread.last_id, '(]')), '{}')::text AS ids
FROM outbox.replay AS r
CROSS JOIN LATERAL (
    SELECT greatest(r.position, (r.plan #>> '{table_ids,0}')::bigint) AS after_id,
           least(coalesce(r.plan ->> 'last_id', r.plan ->> 'end_id')::bigint, (r.plan #>> '{table_ids,1}')::bigint) AS last_id
) AS unread
WHERE r.ended_at IS NULL AND (r.plan #>> '{selection,archive}' IS NULL OR r.plan ? 'table_ids') AND unread.after_id < unread.last_id
