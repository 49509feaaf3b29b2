-- outbox.hex_payloads
-- Check a sample of the latest messages for bytes that were stored as hex text. It returns no part of a payload.
--   $1 bigint  most rows to read
--   $2 bigint  most payloads to read
--   $3 bigint  most stored bytes to read, because Postgres fetches all of a compressed payload to return its start
-- Returns the messages that aren't labelled as text, newest first. is_hex is NULL for a payload that wasn't read. is_latest marks the
-- newest of its destination, type and content type.
-- Uses message_pkey. Walks it on purpose, for the latest $1 rows.
WITH latest AS MATERIALIZED (
    SELECT id, destination, message_type, content_type, payload, erased_at
    FROM outbox.message
    ORDER BY id DESC
    LIMIT $1::bigint
),
ranked AS (
    SELECT *, pg_column_size(payload) AS stored_bytes, content_type !~* '[/+]json *(;|$)' AS is_binary,
           row_number() OVER (PARTITION BY destination, message_type, content_type ORDER BY id DESC) AS turn
    FROM latest
    WHERE erased_at IS NULL AND content_type NOT ILIKE 'text/%'
),
-- Bytes without a content type are labelled as JSON, so JSON gets what is left of each turn.
chosen AS (
    SELECT *, count(*) OVER so_far <= $2::bigint AND sum(stored_bytes) OVER so_far <= $3::bigint AS is_read
    FROM ranked
    WINDOW so_far AS (ORDER BY stored_bytes > $3, turn, is_binary DESC, stored_bytes, id DESC)
)
SELECT id, destination, message_type, is_binary, turn = 1 AS is_latest,
       CASE WHEN is_read THEN substr(payload, 1, 64) ~ E'^\\\\x([0-9a-f]{2})+$' END AS is_hex
FROM chosen
ORDER BY id DESC
