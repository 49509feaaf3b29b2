-- outbox.sample
-- Choose a few messages of each type among a destination's waiting and recently sent ones. It reads no payload.
--   $1 text    destination
--   $2 bigint  most rows to read from each index
--   $3 bigint  most messages of one type
--   $4 bigint  most messages in all
-- Returns the messages, one of each type first. Every row has the totals of the rows that were read: n_seen, n_types, and
-- is_cut if more messages may be waiting.
-- Uses message_fresh_idx, message_age_idx and message_pkey. Walks it on purpose, for the latest $2 rows of all destinations.
WITH fresh AS MATERIALIZED (
    SELECT id, message_type, headers, ARRAY[message_type, content_type, correlation_id, traceparent, tracestate] AS own_values,
           octet_length(payload) AS payload_bytes
    FROM outbox.message
    WHERE message_group IS NULL AND available_at IS NULL AND dispatched_at IS NULL AND dead_at IS NULL
      AND destination >= $1::text AND destination <= $1
    ORDER BY destination, id
    LIMIT $2::bigint
),
grouped_or_scheduled AS MATERIALIZED (
    SELECT id, message_type, headers, ARRAY[message_type, content_type, correlation_id, traceparent, tracestate] AS own_values,
           octet_length(payload) AS payload_bytes
    FROM outbox.message
    WHERE (message_group IS NOT NULL OR available_at IS NOT NULL) AND dispatched_at IS NULL AND dead_at IS NULL
      AND destination >= $1 AND destination <= $1
    ORDER BY destination, coalesce(first_failed_at, greatest(created_at, available_at))
    LIMIT $2
),
latest AS MATERIALIZED (
    SELECT id, message_type, headers, ARRAY[message_type, content_type, correlation_id, traceparent, tracestate] AS own_values,
           octet_length(payload) AS payload_bytes, destination, dispatched_at, dead_at, erased_at
    FROM outbox.message
    ORDER BY id DESC
    LIMIT $2
),
seen AS MATERIALIZED (
    SELECT DISTINCT ON (id) id, message_type, payload_bytes, is_sent,
           jsonb_path_query_array(headers, '$.keyvalue().key', silent => true) AS header_names,
           -- The attributes that a topic's filter may not read. JSON writes a quote, a backslash and a control character with a backslash.
           CASE WHEN strpos(headers::text || to_jsonb(own_values)::text, chr(92)) > 0 THEN ARRAY(
               SELECT place
               FROM jsonb_array_elements(to_jsonb(own_values) || jsonb_path_query_array(headers, '$.*', silent => true))
                   WITH ORDINALITY AS attribute (value, place)
               WHERE strpos(value::text, chr(92)) > 0
           ) END AS escaped
    FROM (
        SELECT *, false AS is_sent FROM fresh
        UNION ALL
        SELECT *, false FROM grouped_or_scheduled
        UNION ALL
        SELECT id, message_type, headers, own_values, payload_bytes, dispatched_at IS NOT NULL
        FROM latest
        WHERE destination = $1 AND dead_at IS NULL AND erased_at IS NULL
    ) AS found
),
-- A type's largest message is chosen first, because it may be too large or go to S3, where no filter sees its body.
-- Filters often depend on a header, so messages with different headers come next, and first those with the most escaped values.
alike AS (
    SELECT *, row_number() OVER (PARTITION BY message_type, header_names, escaped ORDER BY is_sent, id DESC) AS place,
           row_number() OVER (PARTITION BY message_type ORDER BY payload_bytes DESC NULLS LAST, is_sent, id DESC) = 1 AS is_largest
    FROM seen
),
ranked AS (
    SELECT *, row_number() OVER (
               PARTITION BY message_type ORDER BY is_largest DESC, place, cardinality(escaped) DESC NULLS LAST, is_sent, id DESC
           ) AS turn
    FROM alike
)
SELECT id, coalesce(payload_bytes, 0) AS payload_bytes,
       (SELECT count(*) FROM seen) AS n_seen,
       (SELECT count(DISTINCT message_type) FROM seen) AS n_types,
       $2 IN ((SELECT count(*) FROM fresh), (SELECT count(*) FROM grouped_or_scheduled)) AS is_cut
FROM ranked
WHERE turn <= $3::bigint
ORDER BY turn, is_sent, id DESC
LIMIT $4::bigint
