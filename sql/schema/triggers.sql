-- The triggers of the message table, with one function for each event.
--
--   INSERT   complete_message   enforces the rules, fills in the message id, the size and the padding, and rings the doorbell
--   UPDATE   check_update       enforces the rules, and who may change a message's state
--   DELETE   check_delete       lets only the owner delete an unfinished message
--   COMMIT   demand_audit       requires an audit row for an operator's change
--
-- Before a trigger uses another object, it checks that the schema has not been renamed or copied (guard.sql).

-- These are not CHECK constraints, because Postgres parses each of those again for every INSERT. A new rule must also fit the
-- shorter test in complete_message, and the columns and conditions of the triggers that call check_update.
CREATE OR REPLACE FUNCTION outbox.broken_rule(m outbox.message) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN CASE
    WHEN m.payload IS NULL THEN 'message_payload_given'
    WHEN m.message_id = '00000000-0000-0000-0000-000000000000' THEN 'message_id_given'
    WHEN char_length(m.destination) NOT BETWEEN 1 AND 128 THEN 'message_destination_length'
    WHEN char_length(m.message_type) NOT BETWEEN 1 AND 256 THEN 'message_type_length'
    WHEN octet_length(m.message_group) > 1024 THEN 'message_group_length'
    WHEN jsonb_typeof(m.headers) <> 'object' THEN 'message_headers_object'
    WHEN NOT isfinite(m.created_at) THEN 'message_created_at_finite'
    WHEN NOT isfinite(m.first_failed_at) THEN 'message_first_failed_at_finite'
    WHEN m.attempts NOT BETWEEN 0 AND 1000000000 THEN 'message_attempts_range'
    WHEN m.lost_claims NOT BETWEEN 0 AND 1000000000 THEN 'message_lost_claims_range'
    WHEN (m.dead_at IS NULL) <> (m.dead_reason IS NULL) THEN 'message_dead_with_reason'
    WHEN m.dispatched_at IS NOT NULL AND m.dead_at IS NOT NULL THEN 'message_dispatched_or_dead'
    WHEN m.holds_group AND (m.dead_at IS NULL OR m.message_group IS NULL) THEN 'message_holds_group_when_dead'
END;
COMMENT ON FUNCTION outbox.broken_rule IS 'The name of the first rule that this row breaks, or NULL. The triggers refuse such a row, because the relay relies on these rules.';

CREATE OR REPLACE FUNCTION outbox.refuse_row(rule text) RETURNS void
LANGUAGE plpgsql
AS $function$
BEGIN
    IF rule = 'message_payload_given' THEN
        RAISE not_null_violation USING MESSAGE = 'payload must not be NULL', TABLE = 'message', COLUMN = 'payload';
    END IF;
    RAISE check_violation USING MESSAGE = format('new row for relation "message" violates check constraint "%s"', rule),
        TABLE = 'message', CONSTRAINT = rule, HINT = 'The function outbox.broken_rule lists the rules.';
END
$function$;
COMMENT ON FUNCTION outbox.refuse_row IS 'Raises the error that a constraint with this rule would raise.';

CREATE OR REPLACE FUNCTION outbox.complete_message() RETURNS trigger
LANGUAGE plpgsql
AS $function$
DECLARE
    ring text;
BEGIN
    IF NEW.message_id IS NULL OR NEW.message_id = '00000000-0000-0000-0000-000000000000' THEN
        -- UUID version 7 (RFC 9562). The time in 4,096ths of a millisecond has 15 hex digits, and the version goes before the last
        -- three. The variant and the 62 random bits are the second half of a random UUID.
        NEW.message_id := (overlay(lpad(to_hex((date_part('epoch', clock_timestamp()) * 4096000)::bigint), 15, '0') PLACING '7' FROM 13 FOR 0)
                           || right(gen_random_uuid()::text, 17))::uuid;
        NEW.message_id_generated := true;
    END IF;
    -- Postgres turns bytes into hex when a plain INSERT or a cast makes them text. Hex is never JSON, so this restores the JSON in it.
    IF starts_with(NEW.payload, E'\\x') THEN
        BEGIN
            IF left(NEW.payload, 4) IN (E'\\x7b', E'\\x5b') AND NEW.content_type ~* '[/+]json *(;|$)' THEN
                NEW.payload := convert_from(NEW.payload::bytea, 'UTF8')::json::text;
            END IF;
        EXCEPTION WHEN data_exception OR statement_too_complex THEN
            NULL;
        END;
    END IF;
    NEW.payload_bytes := octet_length(NEW.payload);
    -- A valid new message passes this shorter test. That is faster, and a login that inserts through a view needs no right on the schema.
    IF (NEW.payload_bytes IS NOT NULL AND jsonb_typeof(NEW.headers) = 'object'
        AND char_length(NEW.destination) <@ int4range '[1, 128]'
        AND char_length(NEW.message_type) <@ int4range '[1, 256]'
        AND coalesce(octet_length(NEW.message_group), 0) <= 1024
        AND isfinite(NEW.created_at) AND NEW.attempts = 0 AND NEW.lost_claims = 0 AND NOT NEW.holds_group
        AND num_nonnulls(NEW.first_failed_at, NEW.dead_at, NEW.dead_reason) = 0) IS NOT TRUE
    THEN
        IF TG_TABLE_SCHEMA <> (parse_ident('outbox.message'))[1] THEN
            EXECUTE format('SELECT %I.check_schema()', TG_TABLE_SCHEMA);
        END IF;
        PERFORM outbox.refuse_row(rule) FROM outbox.broken_rule(NEW) AS rule WHERE rule IS NOT NULL;
    END IF;
    -- A shorter payload takes less disk in its row. storage.sql explains the padding.
    NEW.padding := CASE WHEN NEW.payload_bytes > 160 THEN array_fill('-'::name, ARRAY[30]) END;
    -- The doorbell. The first lock fails while a relay sleeps. The second shows it that this transaction is open. The third lets only
    -- one transaction notify at a time, because Postgres would commit them one after the other.
    --
    -- A database may deny these functions to a producer, whose messages then wait for a poll. Postgres checks the rights for a whole
    -- condition before it evaluates any part, hence the separate branch.
    IF NOT has_function_privilege('pg_try_advisory_xact_lock_shared(integer, integer)'::regprocedure, 'EXECUTE') THEN
        RETURN NEW;
    ELSIF pg_try_advisory_xact_lock_shared(715200001, TG_RELID::integer) THEN
        RETURN NEW;
    END IF;
    -- A setting lists this transaction's latest rings, one in each line. The rollback of a savepoint undoes a ring and its line together.
    ring := E'\n' || TG_RELID::text || CASE WHEN NEW.message_group IS NULL THEN ' ungrouped ' ELSE ' grouped ' END || NEW.destination || E'\n';
    IF strpos(current_setting('outbox_locks.rings', true), ring) > 0 THEN
        RETURN NEW;
    ELSIF has_function_privilege('pg_try_advisory_xact_lock(integer, integer)'::regprocedure, 'EXECUTE')
          AND has_function_privilege('pg_notify(text, text)'::regprocedure, 'EXECUTE')
    THEN
        PERFORM pg_try_advisory_xact_lock_shared(715200002, TG_RELID::integer);
        IF pg_try_advisory_xact_lock(715200003, TG_RELID::integer) THEN
            PERFORM pg_notify('outbox_doorbell_' || TG_RELID,
                              CASE WHEN NEW.message_group IS NULL THEN 'ungrouped ' ELSE 'grouped ' END || NEW.destination);
            IF has_function_privilege('set_config(text, text, boolean)'::regprocedure, 'EXECUTE') THEN
                PERFORM set_config('outbox_locks.rings', left(concat(ring, current_setting('outbox_locks.rings', true)), 4000), true);
            END IF;
        END IF;
    END IF;
    RETURN NEW;
END
$function$;
COMMENT ON FUNCTION outbox.complete_message IS 'Before an INSERT, refuses a row that breaks a rule, and fills in its message id, size and padding. It wakes a sleeping relay.';

DROP TRIGGER IF EXISTS message_inserted ON outbox.message;
CREATE TRIGGER message_inserted BEFORE INSERT ON outbox.message FOR EACH ROW EXECUTE FUNCTION outbox.complete_message();

CREATE OR REPLACE FUNCTION outbox.check_update() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
AS $function$
DECLARE
    refusal text;
BEGIN
    IF TG_TABLE_SCHEMA <> (parse_ident('outbox.message'))[1] THEN
        EXECUTE format('SELECT %I.check_schema()', TG_TABLE_SCHEMA);
    END IF;
    -- A row that got past complete_message, such as with the triggers disabled, must not fail every claim.
    IF outbox.broken_rule(NEW) <> coalesce(outbox.broken_rule(OLD), '') THEN
        PERFORM outbox.refuse_row(outbox.broken_rule(NEW));
    END IF;
    IF (OLD.dead_at IS NOT NULL AND NEW.dead_at IS NULL OR OLD.dispatched_at IS NOT NULL AND NEW.dispatched_at IS NULL)
       AND pg_has_role(to_regrole('outbox_admin')::oid, 'USAGE') IS NOT TRUE THEN
        refusal := 'redrive a message; allowed: outbox_admin';
    ELSIF OLD.dead_at IS NULL AND NEW.dead_at IS NOT NULL AND pg_has_role(to_regrole('outbox_relay')::oid, 'USAGE') IS NOT TRUE THEN
        refusal := 'mark a message dead; allowed: outbox_relay';
    END IF;
    IF refusal IS NOT NULL AND NOT pg_has_role((SELECT c.relowner FROM pg_class AS c WHERE c.oid = TG_RELID), 'USAGE') THEN
        RAISE insufficient_privilege USING MESSAGE = format('role %s may not %s', current_user, refusal);
    END IF;
    IF NEW.erased_at IS NOT NULL AND NEW.dispatched_at IS NULL AND NEW.dead_at IS NULL THEN
        RAISE check_violation USING MESSAGE = format('message %s was erased, so it can''t be sent again', NEW.id),
            HINT = E'outbox discard -\-code erased deletes erased dead messages.';
    END IF;
    -- A redrive rings the doorbell too, because a relay polls an empty outbox less often.
    IF num_nonnulls(OLD.dead_at, OLD.dispatched_at) > 0 AND num_nonnulls(NEW.dead_at, NEW.dispatched_at) = 0
       AND has_function_privilege('pg_try_advisory_xact_lock_shared(integer, integer)'::regprocedure, 'EXECUTE')
       AND has_function_privilege('pg_notify(text, text)'::regprocedure, 'EXECUTE')
    THEN
        PERFORM pg_notify('outbox_doorbell_' || TG_RELID, '') WHERE NOT pg_try_advisory_xact_lock_shared(715200001, TG_RELID::integer);
    -- So does a message that is rescheduled to an earlier time. Producers do that, so it takes the locks of complete_message.
    ELSIF OLD.available_at > greatest(NEW.available_at, now())
          AND has_function_privilege('pg_try_advisory_xact_lock_shared(integer, integer)'::regprocedure, 'EXECUTE')
          AND has_function_privilege('pg_try_advisory_xact_lock(integer, integer)'::regprocedure, 'EXECUTE')
          AND has_function_privilege('pg_notify(text, text)'::regprocedure, 'EXECUTE')
    THEN
        IF NOT pg_try_advisory_xact_lock_shared(715200001, TG_RELID::integer) THEN
            PERFORM pg_try_advisory_xact_lock_shared(715200002, TG_RELID::integer);
            PERFORM pg_notify('outbox_doorbell_' || TG_RELID, '') WHERE pg_try_advisory_xact_lock(715200003, TG_RELID::integer);
        END IF;
    END IF;
    -- Operators may edit claimed_by. It must not be cleared, because it tells outbox.cancel that a target may have the message.
    IF OLD.claimed_by IS NOT NULL AND NEW.claimed_by IS NULL THEN
        UPDATE outbox.message AS m SET claimed_by = OLD.claimed_by WHERE m.id = NEW.id;
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.check_update IS 'After an UPDATE, refuses a row that breaks a rule, and a state change that this role may not make. It keeps claimed_by through a redrive.';

-- AFTER, because Postgres locks every updated row for a BEFORE trigger, and writes that lock to the WAL.
--
-- These three fire when a message dies, is redriven, is brought forward or breaks a rule. Postgres parses a trigger's condition again for
-- each statement that sets one of its columns. So the long condition lists no column that a claim or a successful mark sets. The price is
-- that they miss a column which only another BEFORE trigger changes. The audit and the bookmark don't rely on them.
CREATE OR REPLACE TRIGGER message_updated
    AFTER UPDATE OF message_id, created_at, destination, message_group, message_type, headers, payload, first_failed_at,
                    available_at, dead_at, dead_reason, holds_group ON outbox.message FOR EACH ROW
    WHEN (num_nulls(OLD.dead_at, NEW.dead_at, NEW.dead_reason) <> ALL ('{0, 3}')
          OR NEW.dispatched_at IS NOT NULL AND NEW.dead_at IS NOT NULL
          OR NEW.holds_group AND (NEW.dead_at IS NULL OR NEW.message_group IS NULL)
          OR OLD.available_at > greatest(NEW.available_at, now())
          OR NEW.payload IS NULL
          OR NEW.message_id = '00000000-0000-0000-0000-000000000000'
          OR NEW.destination = '' OR char_length(NEW.destination) > 128
          OR NEW.message_type = '' OR char_length(NEW.message_type) > 256
          OR octet_length(NEW.message_group) > 1024
          OR jsonb_typeof(NEW.headers) <> 'object'
          OR NOT isfinite(NEW.created_at)
          OR NOT isfinite(NEW.first_failed_at))
    EXECUTE FUNCTION outbox.check_update();

CREATE OR REPLACE TRIGGER message_counted AFTER UPDATE OF attempts, lost_claims ON outbox.message FOR EACH ROW
    WHEN (least(NEW.attempts, NEW.lost_claims) < 0 OR greatest(NEW.attempts, NEW.lost_claims) > 1000000000)
    EXECUTE FUNCTION outbox.check_update();

CREATE OR REPLACE TRIGGER message_marked AFTER UPDATE OF dispatched_at ON outbox.message FOR EACH ROW
    WHEN (NEW.dispatched_at IS NULL OR NEW.dead_at IS NOT NULL)
    EXECUTE FUNCTION outbox.check_update();

CREATE OR REPLACE FUNCTION outbox.check_delete() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    IF NOT pg_has_role((SELECT c.relowner FROM pg_class AS c WHERE c.oid = TG_RELID), 'USAGE') THEN
        RAISE insufficient_privilege USING
            MESSAGE = format('role %s may not delete a message that is neither dispatched nor dead; allowed: the owner', current_user);
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.check_delete IS 'After the DELETE of an unfinished message, refuses it unless the owner made it. Operators use outbox.discard_pending, and producers outbox.cancel.';

DROP TRIGGER IF EXISTS message_deleted ON outbox.message;
CREATE TRIGGER message_deleted AFTER DELETE ON outbox.message FOR EACH ROW
    WHEN (OLD.dispatched_at IS NULL AND OLD.dead_at IS NULL)
    EXECUTE FUNCTION outbox.check_delete();

-- It has the owner's rights, because the role at COMMIT may no longer be the one that made the change.
CREATE OR REPLACE FUNCTION outbox.demand_audit() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    -- A claim needs no audit row.
    IF NEW.claim_token IS DISTINCT FROM OLD.claim_token AND NEW.locked_until <= now() + make_interval(hours => 1)
       AND NEW.attempts <= OLD.attempts + 1 AND NEW.lost_claims <= OLD.lost_claims + 1
       AND (NEW.message_id, NEW.destination, NEW.holds_group, NEW.available_at, NEW.first_failed_at, NEW.dead_at)
           IS NOT DISTINCT FROM (OLD.message_id, OLD.destination, OLD.holds_group, OLD.available_at, OLD.first_failed_at, OLD.dead_at)
    THEN
        RETURN NULL;
    END IF;
    IF TG_TABLE_SCHEMA <> (parse_ident('outbox.message'))[1] THEN
        EXECUTE format('SELECT %I.check_schema()', TG_TABLE_SCHEMA);
    END IF;
    IF NOT EXISTS (SELECT FROM outbox.audit AS a WHERE a.acted_at = now() AND a.db_user = session_user) THEN
        RAISE insufficient_privilege USING
            MESSAGE = 'message ' || NEW.id || ' was changed without a row in outbox.audit',
            HINT = 'Use the program outbox, or INSERT INTO outbox.audit (actor, action, n_messages, reason) in the same transaction.';
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.demand_audit IS 'At COMMIT, refuses an operator''s change of a message unless the transaction has written to the audit.';

-- It fires for an operator that is neither a relay nor the owner. WHEN allows no subquery, so the owner is recognised by its right to grant.
-- Postgres evaluates WHEN during the UPDATE, so a later RESET ROLE makes no difference.
DROP TRIGGER IF EXISTS message_audited ON outbox.message;
CREATE CONSTRAINT TRIGGER message_audited
    AFTER UPDATE OF message_id, destination, available_at, first_failed_at, dead_at, holds_group,
                    locked_until, claim_token, attempts, lost_claims ON outbox.message
    DEFERRABLE INITIALLY DEFERRED FOR EACH ROW
    WHEN (NOT pg_has_role(to_regrole('outbox_relay')::oid, 'USAGE')
          AND pg_has_role(to_regrole('outbox_admin')::oid, 'USAGE')
          AND NOT has_table_privilege(OLD.tableoid, 'UPDATE WITH GRANT OPTION'))
    EXECUTE FUNCTION outbox.demand_audit();

-- Fixtures, loaders and subscriptions write with session_replication_role = replica.
ALTER TABLE outbox.message
    ENABLE ALWAYS TRIGGER message_inserted, ENABLE ALWAYS TRIGGER message_updated, ENABLE ALWAYS TRIGGER message_counted,
    ENABLE ALWAYS TRIGGER message_marked, ENABLE ALWAYS TRIGGER message_deleted, ENABLE ALWAYS TRIGGER message_audited;
