-- receive_for.sql after limit_time.sql. The insert can only wait for a lock, and the limit for a lock applies at once.
(SELECT outbox.receive_for($2::text, $3::text::uuid, $4::text::float8 * interval '24 hours', guard => true)::text
 FROM outbox.limit_time($5::text::integer, $6::text::integer, $7::text::integer))
