-- outbox.accept_target
-- Make a destination keep another target, and record who asked for it and why. An emulator's target leaves it with none.
--   $1 text destination
--   $2 text the target's URL or ARN
--   $3 text actor
--   $4 text reason
-- Returns former_target: NULL if nothing has changed, because the destination keeps that target or none.
WITH former AS MATERIALIZED (
    SELECT name, kept_target FROM outbox.destination WHERE name = $1::text AND NOT outbox.is_same_target(kept_target, $2::text) FOR NO KEY UPDATE
),
accepted AS (
    UPDATE outbox.destination AS state
    SET kept_target = CASE WHEN outbox.target_account($2) IS NOT NULL THEN $2 END,
        kept_stamp = (SELECT stamp FROM outbox.identity_history),
        refused_target = NULL,
        lacks_relay = false
    WHERE state.name = (SELECT name FROM former)
),
audited AS (
    INSERT INTO outbox.audit (actor, action, selection, n_messages, reason)
    SELECT $3::text, 'accept_target', jsonb_build_object('destination', name, 'target', $2, 'former_target', kept_target), 0, $4::text
    FROM former
)
SELECT (SELECT kept_target FROM former) AS former_target
