-- outbox.excerpts
-- Read the part of each payload around a text, or its start.
--   $1 bigint[] ids
--   $2 text     the text, or NULL for the start
--   $3 text     a regular expression for its spellings, or NULL
--   $4 integer  most bytes of each part. It must be a multiple of 4, so that the start of base64 can be decoded.
-- Returns id, and as bytes: before, found and after. A binary payload is decoded, as in selection.sql.
-- Uses message_pkey. Each OFFSET keeps the planner from computing a column again for each use.
SELECT m.id,
       substring(searched.bytes FROM greatest(place.start - $4::integer, 1) FOR least(place.start - 1, $4)) AS before,
       substring(searched.found FOR $4) AS found,
       substring(searched.bytes FROM place.start + length(searched.found) FOR $4) AS after
FROM outbox.message AS m
CROSS JOIN LATERAL (
    SELECT CASE WHEN $2::text IS NULL THEN substr(m.payload, 1, $4) ELSE m.payload || '' END
    OFFSET 0
) AS stored (payload)
CROSS JOIN LATERAL (
    SELECT CASE
        WHEN m.headers ->> 'content_transfer_encoding' = 'base64' AND octet_length(stored.payload) % 4 = 0
             AND stored.payload ~ '^[A-Za-z0-9+/]*={0,2}$'
        THEN decode(stored.payload, 'base64')
    END
    OFFSET 0
) AS decoded (bytes)
CROSS JOIN LATERAL (
    SELECT CASE
               WHEN position(convert_to(coalesce($2, ''), 'UTF8') IN decoded.bytes) > 0 THEN decoded.bytes
               ELSE convert_to(stored.payload, 'UTF8')
           END,
           convert_to(coalesce(substring(stored.payload FROM $3::text), $2, ''), 'UTF8')
    OFFSET 0
) AS searched (bytes, found)
CROSS JOIN LATERAL (SELECT position(searched.found IN searched.bytes) OFFSET 0) AS place (start)
WHERE m.id = ANY ($1::bigint[]) AND place.start > 0
