-- outbox.ids_to_save
-- Find the next dead or waiting messages of a selection, in order of id.
--   $1 bigint[] ids, and $2 jsonb filters: see selection.sql
--   $3 boolean  whether to find dead messages instead of waiting ones
--   $4 bigint   id to go on after
--   $5 bigint   most ids to return
-- Returns ids. No index has these messages in order of id, so each call reads the whole selection, as its count does.
-- Uses message_dead_idx, or message_fresh_idx and message_age_idx, or message_pkey for ids.
WITH matching AS (
    SELECT m.id
    FROM outbox.message AS m
    WHERE $3::boolean AND m.dead_at IS NOT NULL
      -- include selection of ../../../selection/selection.sql
    UNION ALL
    SELECT m.id
    FROM outbox.message AS m
    WHERE NOT $3 AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
      -- include selection of ../../../selection/selection.sql
      AND $2 ->> 'message_group' IS NULL
    UNION ALL
    SELECT m.id
    FROM outbox.message AS m
    WHERE NOT $3 AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
      -- include selection of ../../../selection/selection.sql
)
-- The sums keep the planner from walking the primary key.
SELECT ARRAY(SELECT id FROM matching WHERE id + 0 > $4::bigint ORDER BY id + 0 LIMIT $5::bigint) AS ids
