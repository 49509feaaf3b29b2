-- outbox.erasure_obstacles
-- Find what may keep erased text, although an erasure can't change it.
--   $1 text  the group or correlation id, or NULL
--   $2 text  name of the schema
-- Returns the unfinished replays that select it, and the columns with old samples that ANALYZE skips.
SELECT
    ARRAY(
        SELECT id FROM outbox.replay WHERE ended_at IS NULL AND $1::text IN (request ->> 'message_group', request ->> 'correlation_id')
    ) AS replay_ids,
    ARRAY(
        SELECT a.attname::text
        FROM pg_catalog.pg_attribute AS a
        WHERE a.attrelid = 'outbox.message'::regclass AND a.attstattarget = 0
          AND a.attname IN ('payload', 'headers', 'last_error', 'message_group', 'correlation_id', 'traceparent', 'tracestate')
          AND EXISTS (
              SELECT FROM pg_catalog.pg_stats AS s
              WHERE s.schemaname = $2::text::name AND s.tablename = 'message' AND s.attname = a.attname
                AND num_nonnulls(s.most_common_vals, s.histogram_bounds) > 0
          )
    ) AS sampled_columns
