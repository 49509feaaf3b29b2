-- outbox.others_copies
-- Among these copies, find those of another destination's message with the same message id.
--   $1 bigint[]  the copies' ids
--   $2 bigint[]  the ids that the erasure names
-- Returns their ids. A copy doesn't name its original, but a replay copies in order of id. So if it has as many copies of a message id as
-- there are originals, they pair up. A copy must also equal its original, so a wrong pair keeps only what that original keeps too.
-- Uses message_pkey and message_identity_idx.
WITH copy AS MATERIALIZED (
    SELECT id, sent_as, message_type, headers, payload, row_number() OVER (same ORDER BY id) AS place, count(*) OVER same AS n
    FROM outbox.message
    WHERE id = ANY ($1::bigint[])
    WINDOW same AS (PARTITION BY replay_id, sent_as)
)
SELECT c.id
FROM copy AS c
CROSS JOIN LATERAL (
    SELECT id, message_type, headers, payload, row_number() OVER (ORDER BY id) AS place, count(*) OVER () AS n
    FROM (SELECT id, message_type, headers, payload FROM outbox.message WHERE message_id = c.sent_as AND dispatched_at IS NOT NULL OFFSET 0) AS sent
) AS o
WHERE c.n > 1 AND c.id <> ALL ($2::bigint[]) AND o.id <> ALL ($2)
  AND (o.place, o.n, o.message_type, o.headers, o.payload) = (c.place, c.n, c.message_type, c.headers, c.payload)
