-- What a campaign adds to a database with an outbox: the producers' business tables, and a journal of all that is done to
-- the table of messages, for the checker.
CREATE SCHEMA fault;
-- Every outbox that is installed here admits the campaign's logins.
ALTER DEFAULT PRIVILEGES GRANT USAGE ON SCHEMAS TO relays, producer, operator, purge;

CREATE TABLE fault.booking (transaction bigint PRIMARY KEY);
CREATE TABLE fault.aggregate (name text PRIMARY KEY, sequence bigint NOT NULL DEFAULT 0) WITH (fillfactor = 50);

CREATE TABLE fault.journal (
    number            bigint GENERATED ALWAYS AS IDENTITY,
    at                timestamptz NOT NULL,
    message_id        text NOT NULL,
    destination       text NOT NULL,
    change            text NOT NULL,
    who               text NOT NULL,
    was_leased        boolean NOT NULL,
    is_leased         boolean NOT NULL,
    broker_message_id text,
    error_code        text,             -- why it was not accepted, as its relay has it
    lease_left        interval,         -- what was left of the lease, where there was one
    claim_token       uuid
);

-- Statement triggers, so that a campaign writes as fast as the relay does: one INSERT a statement.
CREATE FUNCTION fault.note_updates() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    INSERT INTO fault.journal (at, message_id, destination, change, who, was_leased, is_leased, broker_message_id,
                               error_code, lease_left, claim_token)
    SELECT clock_timestamp(), TG_ARGV[0] || after.message_id, TG_ARGV[0] || after.destination,
           CASE
               WHEN before.dispatched_at IS NOT NULL AND after.dispatched_at IS NULL THEN 'undispatched'
               WHEN before.dispatched_at IS NULL AND after.dispatched_at IS NOT NULL THEN 'dispatched'
               WHEN before.dead_at IS NULL AND after.dead_reason = 'expired' THEN 'expired'
               WHEN before.dead_at IS NULL AND after.dead_at IS NOT NULL THEN 'dead'
               WHEN before.dead_at IS NOT NULL AND after.dead_at IS NULL THEN 'redriven'
               WHEN after.claim_token IS DISTINCT FROM before.claim_token THEN 'claimed'
               WHEN after.erased_at IS NOT NULL AND after.payload = '' AND after.headers = '{}' THEN 'erased'
               WHEN before.holds_group AND NOT after.holds_group THEN 'hold_ended'
               ELSE 'changed'
           END,
           session_user,
           coalesce(before.locked_until > now(), false),
           after.locked_until IS NOT NULL,
           after.broker_message_id,
           after.last_error_code,
           before.locked_until - clock_timestamp(),
           after.claim_token
    FROM updated_after AS after
    JOIN updated_before AS before USING (id)
    ORDER BY after.id;
    RETURN NULL;
END
$function$;

CREATE FUNCTION fault.note_deletes() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    INSERT INTO fault.journal (at, message_id, destination, change, who, was_leased, is_leased)
    SELECT clock_timestamp(), TG_ARGV[0] || message_id, TG_ARGV[0] || destination,
           CASE
               WHEN dispatched_at IS NOT NULL THEN 'purged'
               WHEN dead_at IS NOT NULL AND session_user = 'operator' THEN 'discarded'
               ELSE 'vanished'
           END,
           session_user, false, false
    FROM deleted
    ORDER BY id;
    RETURN NULL;
END
$function$;

CREATE TABLE fault.replayed (at timestamptz NOT NULL, message_id text NOT NULL, payload text NOT NULL);

CREATE FUNCTION fault.note_replayed() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    INSERT INTO fault.replayed VALUES (now(), TG_ARGV[0] || NEW.message_id, NEW.payload);
    RETURN NULL;
END
$function$;

GRANT USAGE ON SCHEMA fault TO producer;
GRANT INSERT ON fault.booking TO producer;
GRANT SELECT, UPDATE ON fault.aggregate TO producer;
