-- outbox.discard_saved_dead
-- Delete dead messages for good if they are still what was saved, and record who asked for it and why.
--   $1 bigint[] ids
--   $2 bigint[] the version of each row as rows_to_save returned it, in the same order
--   $3 text     actor
--   $4 jsonb    the selection as asked, for the audit
--   $5 text     reason
-- Returns n_messages. Their message ids are kept in the audit.
-- Uses message_pkey. A row that was written since stays, as does a locked one: it waits for no lock.
WITH discarded AS (
    DELETE FROM outbox.message
    WHERE id = ANY (ARRAY(
        SELECT m.id
        FROM outbox.message AS m
        WHERE m.id = ANY ($1::bigint[])
          AND CASE WHEN m.dead_at IS NOT NULL THEN m.xmin::text = (SELECT jsonb_object($1::text[], $2::bigint[]::text[])) ->> m.id::text END
        FOR UPDATE OF m SKIP LOCKED
    ))
    RETURNING id, enqueued_as, message_id, message_group, correlation_id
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
