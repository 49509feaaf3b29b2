-- outbox.failing
-- Count the messages that are failing in consumers, by consumer, type and error.
--   $1 bigint  most messages to read for each consumer: of those that failed repeatedly, of those that failed once, and of those just begun
--   $2 bigint  a redelivery that has only begun is left out until it is this old, in milliseconds
--   $3 bigint  most rows to return
-- Returns the counts and ages of each group, and its oldest message. is_cut says that the consumer has more than were read.
-- It reads the oldest first, and returns each consumer's worst group before any second one. So no limit hides an old, repeated failure.
-- It passes the rows of messages that were handled since, until purge_inbox has deleted them.
-- Uses inbox_failure_pkey, inbox_failure_open_idx and inbox_pkey.
WITH RECURSIVE consumers (name) AS (
    (SELECT consumer FROM outbox.inbox_failure ORDER BY consumer LIMIT 1)
    UNION ALL
    SELECT (SELECT consumer FROM outbox.inbox_failure WHERE consumer > name ORDER BY consumer LIMIT 1) FROM consumers WHERE name IS NOT NULL
),
seen AS (
    SELECT f.*, class.n_failures = 2 AS is_repeated, count(*) OVER (PARTITION BY f.consumer, class.n_failures) = $1::bigint AS is_cut
    FROM consumers
    CROSS JOIN (VALUES (0, now() - $2::bigint * interval '1 millisecond'), (1, 'infinity'), (2, 'infinity')) AS class (n_failures, until)
    CROSS JOIN LATERAL (
        SELECT consumer, message_id, source, message_type, error_type, first_failed_at, last_failed_at
        FROM outbox.failing
        WHERE consumer = consumers.name AND least(n_failures, 2) = class.n_failures AND first_failed_at <= class.until
          AND n_failures >= 0 -- The index's condition.
        ORDER BY consumer, least(n_failures, 2), first_failed_at
        LIMIT $1
    ) AS f
),
grouped AS (
    SELECT consumer, message_type, error_type,
           count(*) AS messages,
           bool_and(is_repeated) AS are_all_repeated,
           bool_or(bool_or(is_cut)) OVER (PARTITION BY consumer) AS is_cut,
           extract(epoch FROM now() - min(first_failed_at))::double precision AS oldest_seconds,
           extract(epoch FROM now() - max(last_failed_at))::double precision AS latest_seconds,
           extract(epoch FROM now() - min(first_failed_at) FILTER (WHERE is_repeated))::double precision AS repeated_seconds,
           (array_agg(message_id ORDER BY is_repeated DESC, first_failed_at, message_id, source))[1] AS message_id,
           (array_agg(source ORDER BY is_repeated DESC, first_failed_at, message_id, source))[1] AS sent_by
    FROM seen
    GROUP BY consumer, message_type, error_type
)
SELECT *
FROM grouped
ORDER BY row_number() OVER (PARTITION BY consumer ORDER BY repeated_seconds DESC NULLS LAST, oldest_seconds DESC, message_type, error_type),
         repeated_seconds DESC NULLS LAST, oldest_seconds DESC, consumer
LIMIT $3::bigint
