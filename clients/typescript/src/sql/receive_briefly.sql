-- receive_within.sql for a worker. The insert waits at most $5 milliseconds for a lock, and the handler then gets its own limit back.
-- It runs from the inside out. OFFSET 0 keeps that order.
(SELECT CASE WHEN pg_catalog.set_config('lock_timeout', handlers_limit, true) IS NOT NULL THEN is_new::text END
 FROM (SELECT handlers_limit, outbox.receive_for($2::text, $3::text::uuid, $4::text::float8 * interval '24 hours', guard => true) AS is_new
       FROM (SELECT handlers_limit, outbox.limit_time(2147483647, $5::text::integer, 2147483647)
             FROM (SELECT pg_catalog.current_setting('lock_timeout') AS handlers_limit
                   FROM outbox.limit_time($6::text::integer, $7::text::integer, $8::text::integer)
                   OFFSET 0) AS limited
             OFFSET 0) AS lowered
       OFFSET 0) AS received)
