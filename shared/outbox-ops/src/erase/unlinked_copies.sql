-- outbox.unlinked_copies
-- Search a range of ids for copies of these messages that go under another message id.
--   $1 bigint[]  the originals' ids
--   $2 bigint[]  the replays that have copied none of them
--   $3 bigint    id after which to search
--   $4 bigint    last id to search
-- Returns id, replay_id, is_erased and original_ids for each. Such a copy doesn't name its original, so this compares what a replay keeps.
-- Uses message_pkey. Walks it on purpose, from $3 to $4.
WITH original AS MATERIALIZED (
    SELECT id, created_at, message_type, message_group, correlation_id, erased_at FROM outbox.message WHERE id = ANY ($1::bigint[])
),
copy AS MATERIALIZED (
    SELECT c.id, c.replay_id, c.erased_at IS NOT NULL AS is_erased, ARRAY(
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
)
SELECT id, replay_id, is_erased, original_ids FROM copy WHERE original_ids <> '{}' ORDER BY id
