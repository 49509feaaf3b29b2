-- outbox.failures_to_give_up
-- Find a consumer's failing messages that match every filter, and did so at the count.
--   $1 text    the consumer
--   $2 uuid    message id, or NULL
--   $3 text    type, or NULL
--   $4 text    error type, or NULL
--   $5 text    the source that sent them, or NULL
--   $6 bigint  when they were counted, in microseconds since 1970
-- Returns a row for each type and error, the largest first, with the messages' inbox ids and their sources.
-- A redelivery that has only begun may well succeed, so only its message id selects it.
-- Uses inbox_failure_pkey or inbox_failure_message_idx, and inbox_pkey.
SELECT message_type, error_type, count(*) AS messages, array_agg(inbox_id) AS inbox_ids,
       array_agg(DISTINCT coalesce(source, 'default')) AS sources
FROM outbox.failing
WHERE consumer = $1::text
  AND ($2::uuid IS NULL OR message_id = $2)
  AND ($3::text IS NULL OR message_type = $3)
  AND ($4::text IS NULL OR error_type = $4)
  AND ($5::text IS NULL OR coalesce(source, 'default') = $5)
  AND ($2 IS NOT NULL OR n_failures > 0)
  AND CASE WHEN $2 IS NULL THEN classified_at ELSE first_failed_at END <= timestamptz 'epoch' + $6::bigint * interval '1 microsecond'
GROUP BY message_type, error_type
ORDER BY count(*) DESC, message_type, error_type
