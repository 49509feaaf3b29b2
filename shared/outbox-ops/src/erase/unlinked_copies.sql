-- outbox.unlinked_copies
-- Search a range of ids for copies of these messages that go under another message id.
--   $1 bigint[]  the originals' ids
--   $2 bigint[]  the replays that have copied none of them
--   $3 bigint    id after which to search
--   $4 bigint    last id to search
-- Returns id, replay_id, is_erased and original_ids for each. Such a copy doesn't name its original, so this compares what a replay keeps.
-- Messages of one transaction look alike. So if a replay has more such copies than there are originals, it leaves out those that a message
-- near the originals accounts for, with its contents and its destination. That must leave a copy for each original, or else it leaves out none.
-- Uses message_pkey. Walks it on purpose, from $3 to $4, and then for 5,000 ids on each side of such originals.
WITH original AS MATERIALIZED (
    SELECT id, destination, created_at, message_type, message_group, correlation_id, erased_at FROM outbox.message WHERE id = ANY ($1::bigint[])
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
    SELECT id, replay_id, created_at, original_ids, n
    FROM (SELECT *, count(*) OVER (PARTITION BY replay_id, original_ids) AS n FROM copy WHERE original_ids <> '{}') AS alike
    WHERE n > cardinality(original_ids)
),
kind AS MATERIALIZED (
    SELECT alike.*, (SELECT selection ->> 'to' FROM outbox.audit WHERE id = alike.replay_id) AS sent_to,
           ARRAY(SELECT destination FROM original WHERE id = ANY (alike.original_ids)) AS destinations
    FROM (SELECT DISTINCT replay_id, created_at, original_ids FROM crowded) AS alike
),
-- One list of the copies and the messages nearby, so that no join depends on the planner's estimates.
compared AS MATERIALIZED (
    SELECT c.id, c.replay_id, c.original_ids, c.n, m.*
    FROM crowded AS c
    CROSS JOIN LATERAL (
        SELECT destination, sha256(convert_to(row(message_type, message_group, correlation_id, headers, payload)::text, 'UTF8')) AS contents
        FROM outbox.message WHERE id = c.id AND erased_at IS NULL OFFSET 0
    ) AS m
    UNION ALL
    SELECT NULL, kind.replay_id, kind.original_ids, NULL, near.*
    FROM kind
    CROSS JOIN LATERAL (
        SELECT coalesce(kind.sent_to, destination),
               sha256(convert_to(row(message_type, message_group, correlation_id, headers, payload)::text, 'UTF8'))
        FROM outbox.message
        WHERE id BETWEEN kind.original_ids[1] - 5000 AND kind.original_ids[1] + 5000 AND id <> ALL ($1) AND created_at = kind.created_at
          AND replay_id IS NULL AND dispatched_at IS NOT NULL AND erased_at IS NULL
          AND (kind.sent_to IS NULL OR destination = ALL (kind.destinations))
        OFFSET 0
    ) AS near
),
accounted AS MATERIALIZED (
    SELECT array_agg(id) FILTER (WHERE id IS NOT NULL) AS ids, original_ids,
           max(n) - sum(count(id)) OVER (PARTITION BY replay_id, original_ids) AS n_left
    FROM compared
    GROUP BY replay_id, original_ids, destination, contents
    HAVING count(id) <= count(*) - count(id)
)
SELECT id, replay_id, is_erased, original_ids
FROM copy
WHERE original_ids <> '{}' AND id NOT IN (SELECT unnest(ids) FROM accounted WHERE n_left >= cardinality(original_ids))
ORDER BY id
