-- outbox.glance
-- Find out whether this outbox is small (see small.rs), and if so, whether anything waits there. It calls no function of the outbox.
--   $1 integer the schema version that this program knows
-- Returns any_unfinished as unfinished.sql does. Returns no row unless the outbox has that version, no bookmark and small indexes.
-- Uses message_fresh_idx and message_age_idx, and only the sizes of message_scheduled_idx and message_group_idx.
SELECT EXISTS (
           SELECT FROM outbox.message AS m
           WHERE m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
       ) OR EXISTS (
           SELECT FROM outbox.message AS m
           WHERE (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
       ) AS any_unfinished
WHERE (SELECT pg_get_function_sqlbody(p.oid)
       FROM pg_catalog.pg_proc AS p
       WHERE p.proname = 'schema_version' AND p.proargtypes = ''
         AND p.pronamespace = (SELECT c.relnamespace FROM pg_catalog.pg_class AS c WHERE c.oid = 'outbox.message'::regclass)
      ) = format('RETURN %s', $1::integer)
  AND (SELECT b.moved_by FROM outbox.relay_bookmark AS b ORDER BY b.moved_by DESC LIMIT 1) IS NULL
  AND pg_relation_size(to_regclass('outbox.message_fresh_idx')) + pg_relation_size(to_regclass('outbox.message_scheduled_idx'))
      + pg_relation_size(to_regclass('outbox.message_group_idx')) + pg_relation_size(to_regclass('outbox.message_age_idx')) <= 512 * 1024
