-- outbox.send_now
-- Make scheduled or retrying messages due, and record who asked for it and why.
--   $1 bigint[] ids
--   $2 text     actor
--   $3 jsonb    the selection as asked, for the audit
--   $4 text     reason
-- Returns n_messages, and n_locked: how many still wait because another transaction has locked them.
-- Only available_at changes, so a message still waits for the earlier ones of its group.
-- Uses message_pkey. Waits for no lock.
WITH waiting AS MATERIALIZED (
    SELECT m.id
    FROM outbox.message AS m
    WHERE m.id = ANY ($1::bigint[]) AND coalesce(m.dispatched_at, m.dead_at) IS NULL
      AND m.available_at > now() AND (m.locked_until IS NULL OR m.locked_until <= now())
),
locked AS MATERIALIZED (
    SELECT m.id
    FROM outbox.message AS m
    WHERE m.id = ANY ($1) AND coalesce(m.dispatched_at, m.dead_at) IS NULL
      AND m.available_at > now() AND (m.locked_until IS NULL OR m.locked_until <= now())
    FOR UPDATE OF m SKIP LOCKED
),
changed AS (
    UPDATE outbox.message AS m
    SET available_at = now()
    WHERE m.id = ANY (ARRAY(SELECT id FROM locked))
    RETURNING m.id
),
counted AS (
    SELECT count(*) AS n_messages, range_agg(int8range(id, id, '[]')) AS changed_ids FROM changed
),
audited AS (
    INSERT INTO outbox.audit (actor, action, selection, n_messages, reason, changed_ids)
    SELECT $2::text, 'redrive', $3::jsonb, n_messages, $4::text, changed_ids
    FROM counted
    WHERE n_messages > 0
)
SELECT n_messages, (SELECT count(*) FROM waiting) - n_messages AS n_locked FROM counted
