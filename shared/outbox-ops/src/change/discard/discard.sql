-- outbox.discard
-- Delete dead messages for good, and record who asked for it and why.
--   $1 bigint[] ids
--   $2 bigint   when the operation began, in microseconds since 1970: messages that died later are skipped
--   $3 text     actor
--   $4 jsonb    the selection as asked, for the audit
--   $5 text     reason
-- Returns n_messages. Deletes nothing that is pending, claimed or dispatched; a group that one of them held goes on. Their
-- message ids are kept in the audit.
-- Uses message_pkey, or message_dead_idx where the server skips through it for the ids (PostgreSQL 18). Waits for no
-- lock: a locked row stays.
WITH locked AS MATERIALIZED (
    SELECT m.id
    FROM outbox.message AS m
    WHERE m.id = ANY ($1::bigint[])
      AND m.dead_at <= timestamptz 'epoch' + $2::bigint * interval '1 microsecond'
    FOR UPDATE OF m SKIP LOCKED
),
discarded AS (
    DELETE FROM outbox.message AS m
    WHERE m.id = ANY (ARRAY(SELECT id FROM locked))
    RETURNING m.id, m.enqueued_as, m.message_id, m.message_group, m.correlation_id
),
counted AS (
    SELECT count(*) AS n_messages,
           jsonb_object_agg(id, message_id)
               || coalesce(jsonb_object_agg(enqueued_as, message_id) FILTER (WHERE enqueued_as IS NOT NULL), '{}') AS message_ids,
           range_agg(int8range(id, id, '[]'))
               + coalesce(range_agg(int8range(enqueued_as, enqueued_as, '[]')) FILTER (WHERE enqueued_as IS NOT NULL), '{}') AS changed_ids
    FROM discarded
),
-- An erased message matches by its digest. The audit gets that digest, so that the erased name doesn't come back.
digests AS (
    SELECT coalesce(jsonb_object_agg(name.field, name.stored), '{}') AS filters
    FROM discarded
    CROSS JOIN LATERAL (VALUES ('message_group', message_group), ('correlation_id', correlation_id)) AS name (field, stored)
    WHERE name.stored <> ($4::jsonb ->> name.field)
),
audited AS (
    INSERT INTO outbox.audit (actor, action, selection, n_messages, reason, details, changed_ids)
    SELECT $3::text, 'discard', $4 || (SELECT filters FROM digests), n_messages, $5::text, message_ids, changed_ids
    FROM counted
    WHERE n_messages > 0
)
SELECT n_messages FROM counted
