-- outbox.set_commit_order
-- Turn commit order on or off for a destination, and record who asked for it and why.
--   $1 text     destination
--   $2 boolean  whether it is to be on
--   $3 text     actor
--   $4 text     reason
-- Returns changed: false if it was so already.
WITH switched AS (
    INSERT INTO outbox.destination AS state (name, commit_order)
    SELECT $1::text, $2::boolean
    -- Without a row it is off.
    WHERE $2::boolean OR EXISTS (SELECT FROM outbox.destination WHERE name = $1::text)
    ON CONFLICT (name) DO UPDATE
    SET commit_order = excluded.commit_order
    WHERE state.commit_order <> excluded.commit_order
    RETURNING state.name
),
audited AS (
    INSERT INTO outbox.audit (actor, action, selection, n_messages, reason)
    SELECT $3, CASE WHEN $2::boolean THEN 'commit_order_on' ELSE 'commit_order_off' END, jsonb_build_object('destination', name), 0, $4
    FROM switched
)
SELECT EXISTS (SELECT FROM switched) AS changed
