-- outbox.unlinked_copies
-- Search a range of ids for copies of these messages that go under another message id.
--   $1 bigint[]  the originals' ids
--   $2 bigint[]  the replays that have copied none of them
--   $3 bigint    id after which to search
--   $4 bigint    last id to search
-- Returns id, replay_id, is_erased and original_ids for each. Such a copy doesn't name its original, so this compares what a replay keeps.
-- Messages of one transaction look alike. So if a replay has more such copies than there are originals, it leaves out those whose contents
-- a message near the originals accounts for. A wrong match keeps only what that message keeps too.
-- Uses message_pkey. Walks it on purpose, from $3 to $4, and then for 5,000 ids on each side of such originals.
WITH original AS MATERIALIZED (
    SELECT id, created_at, message_type, message_group, correlation_id, erased_at FROM outbox.message WHERE id = ANY ($1::bigint[])
),
copy AS MATERIALIZED (
    SELECT c.id, c.replay_id, c.created_at, c.erased_at IS NOT NULL AS is_erased, ARRAY(
        SELECT o.id
        FROM original AS o
        WHERE o.created_at = c.created_at AND o.message_type = c.message_type
          AND NOT EXISTS (SELECT FROM outbox.audit AS replay WHERE replay.id = c.replay_id AND replay.acted_at > o.erased_at)
          -- An erasure may have put digests in place of the names, in either row.
          AND (o.message_group IS NOT DISTINCT FROM c.message_group
               OR o.message_group = 'erased:' || encode(sha256(convert_to(c.message_group, 'UTF8')), 'hex')
               OR c.message_group = 'erased:' || encode(sha256(convert_to(o.message_group, 'UTF8')), 'hex'))
          AND (o.correlation_id IS NOT DISTINCT FROM c.correlation_id
               OR o.correlation_id = 'erased:' || encode(sha256(convert_to(c.correlation_id, 'UTF8')), 'hex')
               OR c.correlation_id = 'erased:' || encode(sha256(convert_to(o.correlation_id, 'UTF8')), 'hex'))
    ) AS original_ids
    FROM outbox.message AS c
    WHERE c.id > $3::bigint AND c.id <= $4::bigint AND c.replay_id IS NOT NULL AND c.replay_id <> ALL ($2::bigint[]) AND c.sent_as IS NULL
),
crowded AS MATERIALIZED (
    SELECT id, replay_id, created_at, original_ids
    FROM (SELECT *, count(*) OVER (PARTITION BY replay_id, original_ids) AS n FROM copy WHERE original_ids <> '{}') AS alike
    WHERE n > cardinality(original_ids)
),
-- One list of both kinds of rows, so that no join depends on the planner's estimates.
compared AS MATERIALIZED (
    SELECT c.id, c.replay_id, c.original_ids, m.contents
    FROM crowded AS c
    CROSS JOIN LATERAL (
        SELECT sha256(convert_to(row(message_type, message_group, correlation_id, headers, payload)::text, 'UTF8')) AS contents
        FROM outbox.message WHERE id = c.id AND erased_at IS NULL OFFSET 0
    ) AS m
    UNION ALL
    SELECT NULL, kind.replay_id, kind.original_ids, near.contents
    FROM (SELECT DISTINCT replay_id, created_at, original_ids FROM crowded) AS kind
    CROSS JOIN LATERAL (
        SELECT sha256(convert_to(row(message_type, message_group, correlation_id, headers, payload)::text, 'UTF8')) AS contents
        FROM outbox.message
        WHERE id BETWEEN kind.original_ids[1] - 5000 AND kind.original_ids[1] + 5000 AND id <> ALL ($1) AND created_at = kind.created_at
          AND replay_id IS NULL AND dispatched_at IS NOT NULL AND erased_at IS NULL
        OFFSET 0
    ) AS near
),
of_others AS MATERIALIZED (
    SELECT unnest(array_agg(id) FILTER (WHERE id IS NOT NULL)) AS id
    FROM compared
    GROUP BY replay_id, original_ids, contents
    HAVING count(id) <= count(*) - count(id)
)
SELECT id, replay_id, is_erased, original_ids
FROM copy
WHERE original_ids <> '{}' AND id NOT IN (SELECT id FROM of_others)
ORDER BY id
