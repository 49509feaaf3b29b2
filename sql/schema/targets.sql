-- A destination keeps its first target, so that another environment's relay can't take its messages. A relay with any other is refused,
-- until an operator accepts that one (shared/outbox-ops/src/pause/accept_target.sql).
--
-- An emulator's account is never kept. Once a relay has reached the target at AWS, a relay with an emulator's endpoint is refused too.

-- LocalStack has the first of these accounts, and moto the second. `Target::has_real_account` must agree.
CREATE OR REPLACE FUNCTION outbox.target_account(address text) RETURNS text
LANGUAGE sql IMMUTABLE STRICT
RETURN nullif(nullif(substring(address, '[:/]([0-9]{12})[:/]'), '000000000000'), '123456789012');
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

CREATE OR REPLACE FUNCTION outbox.refuses_target(kept_target text, reaches_aws boolean, target text, is_emulated boolean) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN kept_target IS NOT NULL
   AND ((reaches_aws AND is_emulated IS TRUE) OR (kept_target <> target AND NOT outbox.is_same_target(kept_target, target)));
COMMENT ON FUNCTION outbox.refuses_target IS 'Whether a destination in that state refuses a relay with this target and endpoint.';

-- A poll only reads the destinations' rows. The relay calls this function if one of them isn't as this would leave it
-- (shared/outbox-store/src/relay/poll.rs). A relay of 0.12.0 calls it at every poll, with the first two arguments.
--
-- While a destination has a refusal on record, each relay that may serve it promises its next poll, in served_until. A refused relay
-- sets lacks_relay if no such promise stands. The promise is for 15 seconds, so that the end of a rolling deploy shows soon. A relay that
-- comes back after a longer silence runs on a timer, and promises its next run. So a stray relay beside it raises the alarm only once.
--
-- It waits for a lock only to set the first target, so that only one of two relays can. A later poll repeats any other change that it skips.
CREATE OR REPLACE FUNCTION outbox.keep_targets(
    names text[], targets text[], are_emulated boolean[] DEFAULT NULL, relay text DEFAULT NULL, age_ms bigint DEFAULT NULL,
    gap_ms bigint DEFAULT 60000
) RETURNS TABLE (destination text, target text, kept_target text, is_emulated boolean)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    grace  CONSTANT interval := '15 seconds';
    gap    CONSTANT interval := gap_ms * interval '1 ms';
    given  record;
    before record;
    after  record;
    due_at timestamptz;
BEGIN
    PERFORM outbox.pause_if_merged();

    -- Every statement locks destinations in this order.
    FOR given IN SELECT * FROM unnest(names, targets, are_emulated) AS g (name, target, is_emulated) ORDER BY g.name COLLATE "C" LOOP
        SELECT d.xmin AS version, d.* INTO before FROM outbox.destination AS d WHERE d.name = given.name;
        IF before.kept_target IS NULL THEN
            CONTINUE WHEN outbox.target_account(given.target) IS NULL;
            INSERT INTO outbox.destination AS d (name, kept_target, reaches_aws) VALUES (given.name, given.target, given.is_emulated IS FALSE)
            ON CONFLICT (name) DO UPDATE SET kept_target = excluded.kept_target, reaches_aws = excluded.reaches_aws WHERE d.kept_target IS NULL;
            SELECT d.xmin AS version, d.* INTO before FROM outbox.destination AS d WHERE d.name = given.name;
        END IF;
        after := before;

        IF outbox.refuses_target(before.kept_target, before.reaches_aws, given.target, given.is_emulated) THEN
            destination := given.name;
            target := given.target;
            kept_target := before.kept_target;
            is_emulated := outbox.is_same_target(before.kept_target, given.target) OR outbox.target_account(given.target) IS NULL;
            RETURN NEXT;

            after.lacks_relay := (before.served_until > now()) IS NOT TRUE;
            IF after.lacks_relay AND before.refused_target IS NULL THEN -- That promise was for an earlier refusal.
                after.served_until := NULL;
            END IF;
            -- The record stays with one relay, so that two don't take turns in it. Another takes it over if that relay has been silent
            -- since the other's start, or for three minutes.
            IF before.refused_target IS NULL
               OR before.refused_at < now() - least(age_ms * interval '1 ms', interval '3 minutes')
               OR before.refused_by IS NOT DISTINCT FROM relay
                  AND (before.refused_target <> given.target OR before.refused_at < now() - interval '1 minute')
            THEN
                after.refused_target := given.target;
                after.refused_emulator := is_emulated;
                after.refused_by := relay;
                after.refused_at := now();
            END IF;
        ELSE
            after.reaches_aws := before.reaches_aws OR given.is_emulated IS FALSE;
            after.lacks_relay := false;
            -- A poll compares texts, so the destination takes over the spelling that relays record, unless that lacks the region.
            IF given.target = before.target AND given.target ~ '[.][a-z]+(-[a-z]+)+-[0-9][.]' THEN
                after.kept_target := given.target;
            END IF;
            IF before.refused_target IS NOT NULL THEN
                -- Only a promise for a timer reaches past the grace. A run may start anywhere within its minute.
                due_at := CASE WHEN coalesce(before.served_until, before.refused_at + grace) BETWEEN now() AND clock_timestamp() + grace THEN now()
                               ELSE now() + gap + CASE WHEN gap > grace THEN interval '1 minute' ELSE '0' END END;
                IF (before.served_until > due_at + grace - interval '5 seconds') IS NOT TRUE THEN
                    after.served_until := due_at + grace;
                END IF;
                IF before.refused_by = relay OR before.refused_at < now() - gap - interval '10 minutes' THEN
                    after.refused_target := NULL;
                END IF;
            END IF;
        END IF;

        CONTINUE WHEN to_jsonb(after) = to_jsonb(before);
        UPDATE outbox.destination AS d
        SET kept_target = after.kept_target, reaches_aws = after.reaches_aws, lacks_relay = after.lacks_relay, served_until = after.served_until,
            refused_target = after.refused_target, refused_emulator = after.refused_emulator, refused_by = after.refused_by,
            refused_at = after.refused_at
        WHERE d.name = (SELECT l.name FROM outbox.destination AS l WHERE l.name = given.name AND l.xmin = before.version
                        FOR NO KEY UPDATE SKIP LOCKED);
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.keep_targets IS 'Compares a relay''s targets with the kept ones, records the result, and returns the destinations that refuse the relay.';
