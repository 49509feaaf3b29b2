-- A destination keeps its target, so that another environment's relay can't take its messages.
--
-- The first relay sets kept_target. A relay with another target replaces it only within the same account, and only in the database
-- where the kept one was last used, which the stamp of identity_history identifies. Any other relay is refused, until an operator
-- accepts its target (shared/outbox-ops/src/pause/accept_target.sql).
--
-- The column `target` is what operators read: the target of the last relay that was not refused, which may be an emulator's. Each such
-- relay corrects it, so it never goes on naming the target of a relay that has stopped.

CREATE OR REPLACE FUNCTION outbox.target_account(address text) RETURNS text
LANGUAGE sql IMMUTABLE STRICT
RETURN nullif(substring(address, '[:/]([0-9]{12})[:/]'), '000000000000');
COMMENT ON FUNCTION outbox.target_account IS 'The AWS account in a queue''s URL or in an ARN. NULL for an emulator''s target.';

CREATE OR REPLACE FUNCTION outbox.is_same_target(one text, other text) RETURNS boolean
LANGUAGE plpgsql IMMUTABLE STRICT
AS $function$
BEGIN
    RETURN (
        SELECT count(DISTINCT CASE WHEN is_arn THEN regexp_replace(address, '^arn:[^:]*:([^:]*):[^:]*:', '\1:')
                                   ELSE regexp_replace(address, '^.*/([^/]+)/([^/]+)[/]*$', 'sqs:\1:\2') END) = 1
           AND count(DISTINCT CASE WHEN is_arn THEN split_part(address, ':', 4)
                                   ELSE substring('.' || lower(split_part(address, '/', 3)), '[.]([a-z]+(-[a-z]+)+-[0-9])[.]') END) <= 1
        FROM (VALUES (one, one LIKE 'arn:%'), (other, other LIKE 'arn:%')) AS given (address, is_arn)
    );
END
$function$;
COMMENT ON FUNCTION outbox.is_same_target IS 'Whether two URLs or ARNs name the same queue, topic or bus. A URL without a region matches any region.';

-- Every poll calls it, so the first query leaves out the destinations that need nothing. It waits for a lock only to set the first
-- target, so that only one of two relays can. A later poll repeats any other change that it skips.
CREATE OR REPLACE FUNCTION outbox.keep_targets(names text[], targets text[]) RETURNS TABLE (destination text, target text, kept_target text)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    -- The stamp of outbox.identity_history. That view also reads outbox.run, and a lock on that table must not stop the relay.
    live_stamp CONSTANT text := (SELECT concat_ws('/', extract(epoch FROM pg_postmaster_start_time()), oid, 'outbox.place'::regclass::oid)
                                 FROM pg_catalog.pg_database WHERE datname = current_database());
    given      record;
    state      record;
    is_same    boolean;
    is_refused boolean;
BEGIN
    FOR given IN
        SELECT g.name, g.target, d.target AS recorded_target,
               d.kept_target IS NULL AND outbox.target_account(g.target) IS NOT NULL AS is_first
        FROM unnest(names, targets) AS g (name, target)
        LEFT JOIN outbox.destination AS d ON d.name = g.name
        WHERE CASE WHEN d.kept_target IS NULL THEN outbox.target_account(g.target) IS NOT NULL
                   ELSE d.kept_target <> g.target OR d.lacks_relay
                        OR d.kept_stamp IS DISTINCT FROM live_stamp END
           OR d.target <> g.target
        ORDER BY g.name COLLATE "C" -- Every statement locks destinations in this order.
    LOOP
        IF given.is_first THEN
            INSERT INTO outbox.destination AS d (name, kept_target, kept_stamp) VALUES (given.name, given.target, live_stamp)
            ON CONFLICT (name) DO UPDATE SET kept_target = given.target, kept_stamp = live_stamp WHERE d.kept_target IS NULL;
        END IF;

        SELECT d.kept_target, d.kept_stamp IS NOT DISTINCT FROM live_stamp AS is_confirmed, d.lacks_relay,
               CASE WHEN d.refused_target = given.target THEN now() - d.refused_at END AS refused_for
        INTO state FROM outbox.destination AS d WHERE d.name = given.name;
        is_same := outbox.is_same_target(state.kept_target, given.target);
        is_refused := NOT is_same
            AND NOT (state.is_confirmed AND outbox.target_account(state.kept_target) IS NOT DISTINCT FROM outbox.target_account(given.target));
        IF is_refused THEN
            RETURN QUERY SELECT given.name, given.target, state.kept_target;
        ELSIF NOT outbox.is_same_target(given.recorded_target, given.target) THEN
            -- At most once a minute, or two relays that differ would write at every poll.
            UPDATE outbox.destination AS d SET target = given.target, target_seen_at = now()
            WHERE d.name = (
                SELECT l.name FROM outbox.destination AS l
                WHERE l.name = given.name AND (l.target_seen_at > now() - interval '1 minute') IS NOT TRUE
                FOR NO KEY UPDATE SKIP LOCKED
            );
        END IF;
        CONTINUE WHEN state.kept_target IS NULL; -- An emulator's target is never kept.

        CONTINUE WHEN CASE WHEN is_refused THEN state.refused_for < interval '1 minute' ELSE is_same AND state.is_confirmed AND NOT state.lacks_relay END;
        PERFORM FROM outbox.destination AS d WHERE d.name = given.name AND d.kept_target = state.kept_target FOR NO KEY UPDATE SKIP LOCKED;
        CONTINUE WHEN NOT FOUND;

        IF is_refused THEN
            -- A relay that keeps being refused doesn't undo what a working relay has shown since its first refusal.
            UPDATE outbox.destination AS d
            SET refused_target = given.target, refused_at = now(),
                lacks_relay = d.lacks_relay OR (state.refused_for < interval '10 minutes') IS NOT TRUE
            WHERE d.name = given.name;
        ELSE
            UPDATE outbox.destination AS d
            SET kept_target = given.target, kept_stamp = live_stamp, lacks_relay = false, refused_target = nullif(d.refused_target, given.target)
            WHERE d.name = given.name;
        END IF;
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.keep_targets IS 'Compares a relay''s targets with the kept ones, records the result, and returns the destinations that refuse the relay.';
