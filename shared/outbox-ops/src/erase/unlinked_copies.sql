-- outbox.unlinked_copies
-- Search a range of ids for copies of these messages that go under another message id, and still have their payload.
--   $1 bigint[]  the originals' ids
--   $2 bigint[]  the replays that have copied none of them
--   $3 bigint    id after which to search
--   $4 bigint    last id to search
-- Returns their ids. Such a copy doesn't name its original, so this compares what a replay keeps.
-- Uses message_pkey. Walks it on purpose, from $3 to $4.
WITH original AS MATERIALIZED (
    SELECT created_at, message_type, message_group, correlation_id, erased_at FROM outbox.message WHERE id = ANY ($1::bigint[])
)
SELECT c.id
FROM outbox.message AS c
WHERE c.id > $3::bigint AND c.id <= $4::bigint
  AND CASE WHEN c.replay_id IS NOT NULL AND c.replay_id <> ALL ($2::bigint[]) AND c.sent_as IS NULL AND c.erased_at IS NULL THEN EXISTS (
      SELECT FROM original AS o
      WHERE o.created_at = c.created_at AND o.message_type = c.message_type
        AND NOT EXISTS (SELECT FROM outbox.audit AS replay WHERE replay.id = c.replay_id AND replay.acted_at > o.erased_at)
        -- The erasure may have put digests in place of the original's names.
        AND (o.message_group IS NOT DISTINCT FROM c.message_group
             OR o.message_group = 'erased:' || encode(sha256(convert_to(c.message_group, 'UTF8')), 'hex'))
        AND (o.correlation_id IS NOT DISTINCT FROM c.correlation_id
             OR o.correlation_id = 'erased:' || encode(sha256(convert_to(c.correlation_id, 'UTF8')), 'hex'))
  ) END
ORDER BY c.id
