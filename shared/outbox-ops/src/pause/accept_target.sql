-- outbox.accept_target
-- Make a destination keep another target, and record who asked for it and why. An emulator's target leaves it with none. The kept target
-- itself may be accepted too, which lets a relay at an emulator serve it.
--   $1 text    destination
--   $2 text    the target's URL or ARN
--   $3 text    actor
--   $4 text    reason
--   $5 text    when to change it: always, never, or if_empty, which means without unsent messages
--   $6 integer most messages to count in each index
-- Returns kept_target, is_same, is_kept, n_unsent, is_bounded and is_accepted. It returns no row if there is nothing to accept.
-- Uses destination_pkey, message_fresh_idx, message_age_idx and message_dead_idx.
WITH former AS MATERIALIZED (
    SELECT name, kept_target, outbox.is_same_target(kept_target, $2::text) IS TRUE AS is_same,
           outbox.target_account($2) IS NOT NULL AS is_kept
    FROM outbox.destination
    WHERE name = $1::text
      AND CASE WHEN kept_target IS NULL THEN outbox.target_account($2) IS NOT NULL
               ELSE reaches_aws OR NOT outbox.is_same_target(kept_target, $2) END
    FOR NO KEY UPDATE
),
unsent (n) AS (
    SELECT count(*) FROM (
        SELECT FROM outbox.message AS m
        WHERE m.destination = $1 AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
        LIMIT $6::integer) AS fresh
    UNION ALL
    SELECT count(*) FROM (
        SELECT FROM outbox.message AS m
        WHERE m.destination = $1 AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
        LIMIT $6) AS other
    UNION ALL
    SELECT count(*) FROM (SELECT FROM outbox.message AS m WHERE m.destination = $1 AND m.dead_at IS NOT NULL LIMIT $6) AS dead
),
decided AS MATERIALIZED (
    SELECT former.*, counted.*, $5::text = 'always' OR ($5 = 'if_empty' AND counted.n_unsent = 0) AS is_accepted
    FROM former, (SELECT sum(n)::bigint AS n_unsent, max(n) = $6 AS is_bounded FROM unsent) AS counted
),
accepted AS (
    UPDATE outbox.destination AS state
    SET kept_target = CASE WHEN outbox.target_account($2) IS NOT NULL THEN $2 END,
        reaches_aws = false,
        refused_target = NULL,
        lacks_relay = false,
        served_until = NULL
    WHERE state.name = (SELECT name FROM decided WHERE is_accepted)
),
audited AS (
    INSERT INTO outbox.audit (actor, action, selection, n_messages, reason)
    SELECT $3::text, 'accept_target', jsonb_build_object('destination', name, 'target', $2, 'former_target', kept_target), 0, $4::text
    FROM decided
    WHERE is_accepted
)
SELECT kept_target, is_same, is_kept, n_unsent, is_bounded, is_accepted FROM decided
