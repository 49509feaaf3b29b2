-- Commit order: where a destination has it, transactions that write to the same group take turns. contributing/decisions.md says why.
-- It is an option. overtaken.sql orders the groups of all other destinations.
--
-- A transaction holds up to three kinds of advisory lock until it ends. Their keys are 64-bit hashes that include the message table's oid.
--
--   destination   Shared by every transaction that writes to a group. One that announces too many groups takes it exclusively.
--   group         Exclusive. A transaction holds at most 32, so that it can't fill Postgres's lock table.
--   gate          Exclusive, one for each destination. It stands in for the group locks after the 32nd. Other transactions only wait
--                 until it is free and never keep it, so two that both reach their 33rd group don't deadlock over it.
--
-- The setting outbox_locks.groups lists the group locks that the transaction holds. A rollback to a savepoint undoes both together.

-- The key of the destination's gate is the complement of this one.
CREATE OR REPLACE FUNCTION outbox.destination_key(destination text) RETURNS bigint
LANGUAGE sql STABLE
AS $function$
    SELECT hashtextextended(destination COLLATE "C", 'outbox.message'::regclass::bigint)
$function$;
COMMENT ON FUNCTION outbox.destination_key IS 'Part of commit order: the key of a destination''s advisory lock.';

CREATE OR REPLACE FUNCTION outbox.group_key(destination text, message_group text) RETURNS bigint
LANGUAGE sql STABLE
AS $function$
    SELECT hashtextextended(message_group COLLATE "C", outbox.destination_key(destination))
$function$;
COMMENT ON FUNCTION outbox.group_key IS 'Part of commit order: the key of a group''s advisory lock.';

-- Only a rollback releases a transaction's advisory locks. This error rolls back the block that catches it.
CREATE OR REPLACE FUNCTION outbox.undo_block() RETURNS boolean
LANGUAGE plpgsql
AS $function$
BEGIN
    RAISE SQLSTATE 'OB001';
END
$function$;
COMMENT ON FUNCTION outbox.undo_block IS 'Part of commit order: raises the error OB001, so that the block that catches it releases its locks.';

CREATE OR REPLACE FUNCTION outbox.wait_for_lock(key bigint) RETURNS void
LANGUAGE plpgsql
AS $function$
BEGIN
    PERFORM pg_advisory_xact_lock_shared(key);
    PERFORM outbox.undo_block();
EXCEPTION WHEN SQLSTATE 'OB001' THEN
    NULL;
END
$function$;
COMMENT ON FUNCTION outbox.wait_for_lock IS 'Part of commit order: waits until no other transaction holds this advisory lock.';

-- The session's lock lasts only for this one expression, so it is safe behind a transaction pooler.
CREATE OR REPLACE FUNCTION outbox.is_unlocked(key bigint) RETURNS boolean
LANGUAGE sql
AS $function$
    SELECT CASE WHEN pg_try_advisory_lock_shared(key) THEN pg_advisory_unlock_shared(key) ELSE false END
$function$;
COMMENT ON FUNCTION outbox.is_unlocked IS 'Part of commit order: whether no other transaction holds this advisory lock.';

CREATE OR REPLACE FUNCTION outbox.take_turn(destination text, message_group text) RETURNS void
LANGUAGE plpgsql
AS $function$
DECLARE
    destination_key CONSTANT bigint := outbox.destination_key(destination);
    gate_key        CONSTANT bigint := ~destination_key;
    group_key       CONSTANT bigint := outbox.group_key(destination, message_group);
    held            CONSTANT bigint[] := coalesce(string_to_array(current_setting('outbox_locks.groups', true), ','), '{}');
BEGIN
    IF group_key = ANY (held) THEN
        RETURN;
    ELSIF message_group IS NULL AND held = '{}' THEN -- A transaction that holds a group would have to upgrade this lock, and uses the gate.
        PERFORM pg_advisory_xact_lock(destination_key);
        RETURN;
    END IF;
    PERFORM pg_advisory_xact_lock_shared(destination_key);

    -- While the gate is closed, nobody else gets a new group. But a transaction may have locked this one before.
    IF message_group IS NULL OR cardinality(held) >= 32 THEN
        PERFORM pg_advisory_xact_lock(gate_key);
        IF message_group IS NOT NULL AND NOT outbox.is_unlocked(group_key) THEN
            PERFORM outbox.wait_for_lock(group_key);
        END IF;
        RETURN;
    END IF;

    -- The gate is checked after the group is locked, so a transaction that closes it later finds that lock. If the gate is closed, the group is
    -- released for the wait, because the gate's holder may need it.
    LOOP
        BEGIN
            PERFORM pg_advisory_xact_lock(group_key);
            EXIT WHEN outbox.is_unlocked(gate_key);
            PERFORM outbox.undo_block();
        EXCEPTION WHEN SQLSTATE 'OB001' THEN
            PERFORM outbox.wait_for_lock(gate_key);
        END;
    END LOOP;
    PERFORM set_config('outbox_locks.groups', array_to_string(held || group_key, ','), true);
END
$function$;
COMMENT ON FUNCTION outbox.take_turn IS 'Part of commit order: waits until this transaction has the group to itself. A NULL group stands for the whole destination.';

-- The steps of take_turn for the usual case: the transaction's first group, and no wait. Postgres prepares each expression anew in every
-- transaction, and inlines this function, so keep it one expression.
CREATE OR REPLACE FUNCTION outbox.try_first_turn(destination text, message_group text) RETURNS boolean
LANGUAGE sql
AS $function$
    SELECT CASE
        WHEN current_setting('outbox_locks.groups', true) <> '' THEN false
        WHEN NOT pg_try_advisory_xact_lock_shared(outbox.destination_key(destination)) THEN false
        WHEN NOT pg_try_advisory_xact_lock(outbox.group_key(destination, message_group)) THEN false
        WHEN NOT outbox.is_unlocked(~outbox.destination_key(destination)) THEN outbox.undo_block()
        ELSE set_config('outbox_locks.groups', outbox.group_key(destination, message_group)::text, true) IS NOT NULL
    END
$function$;
COMMENT ON FUNCTION outbox.try_first_turn IS 'Part of commit order: takes the turn of a transaction''s first group if that needs no wait, and returns whether it did.';

-- Postgres draws a row's id before any trigger runs. So once a row has its turn, the id is drawn again unless it is still the latest.
-- An id that the statement gave stays, as in a restore or an upsert. Such an id is not the session's latest, or its previous row has
-- used it. A setting for each outbox holds that row's id. This function is inlined too.
CREATE OR REPLACE FUNCTION outbox.id_in_turn(id bigint) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT CASE
        WHEN id <> currval('outbox.message_id_seq') THEN id
        WHEN id::text = current_setting('outbox_locks.previous_id_' || 'outbox.message'::regclass::oid::text, true) THEN id
        ELSE set_config('outbox_locks.previous_id_' || 'outbox.message'::regclass::oid::text,
                        CASE WHEN id = pg_sequence_last_value('outbox.message_id_seq') THEN id ELSE nextval('outbox.message_id_seq') END::text,
                        false)::bigint
    END
$function$;
COMMENT ON FUNCTION outbox.id_in_turn IS 'Part of commit order: the id for a new row that has just got its turn.';

CREATE OR REPLACE FUNCTION outbox.order_message() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
DECLARE
    takes_turns boolean; -- False if the destination has no order, and NULL in the usual case.
BEGIN
    IF TG_TABLE_SCHEMA <> (parse_ident('outbox.message'))[1] THEN
        EXECUTE format('SELECT %I.check_schema()', TG_TABLE_SCHEMA);
    END IF;
    -- Relays record ordered_groups only hourly, so it may be left from one with another target. kept_target changes at once.
    SELECT state.commit_order INTO takes_turns
    FROM outbox.destination AS state
    WHERE state.name = NEW.destination
      AND (state.commit_order OR NOT (state.ordered_groups OR coalesce(state.kept_target LIKE '%.fifo', false)));

    -- A subscription's rows are in order already. So are a replay's copies, and producers must not wait for those.
    -- enqueued_by makes the commit check the row (overtaken.sql). An id that the statement gave stays, as in a restore.
    NEW.enqueued_by := CASE
        WHEN takes_turns IS NULL AND NEW.replay_id IS NULL AND current_setting('session_replication_role') <> 'replica'
             AND current_setting('transaction_isolation') <> 'serializable'
             AND (NEW.id = pg_sequence_last_value('outbox.message_id_seq') OR outbox.has_just_drawn(NEW.id))
        THEN pg_current_xact_id()::text::bigint
    END;
    IF takes_turns IS NOT TRUE THEN
        RETURN NEW;
    ELSIF NEW.replay_id IS NOT NULL OR current_setting('session_replication_role') = 'replica' THEN
        RETURN NEW;
    END IF;
    LOOP
        BEGIN
            IF NOT outbox.try_first_turn(NEW.destination, NEW.message_group) THEN
                PERFORM outbox.take_turn(NEW.destination, NEW.message_group);
            END IF;
            NEW.id := outbox.id_in_turn(NEW.id);
            RETURN NEW;
        EXCEPTION
            WHEN SQLSTATE 'OB001' THEN -- The gate is closed.
                PERFORM outbox.wait_for_lock(~outbox.destination_key(NEW.destination));
            WHEN object_not_in_prerequisite_state THEN
                IF SQLSTATE <> '55000' THEN -- The condition matches its whole class, which includes a lock timeout.
                    RAISE;
                END IF;
                RETURN NEW; -- The session has drawn no id, so the statement gave this one.
        END;
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.order_message IS 'Before the INSERT of a message in an ordered group, marks it for outbox.move_if_overtaken. With commit order, it instead waits for the group''s turn, and draws the id again if it is no longer the latest.';

DROP TRIGGER IF EXISTS message_ordered ON outbox.message;
CREATE TRIGGER message_ordered BEFORE INSERT ON outbox.message FOR EACH ROW
    WHEN (NEW.message_group IS NOT NULL)
    EXECUTE FUNCTION outbox.order_message();
ALTER TABLE outbox.message ENABLE ALWAYS TRIGGER message_ordered;

-- Callers pass the pairs sorted, so they can't deadlock with each other. A transaction that locks message by message may go in another
-- order. So if a later pair is not free soon, this releases all its locks and waits for that one. The last try just waits, so it can't starve.
CREATE OR REPLACE FUNCTION outbox.take_turns(destinations text[], message_groups text[]) RETURNS void
LANGUAGE plpgsql
AS $function$
DECLARE
    callers_timeout CONSTANT text := current_setting('lock_timeout');
    n_tries         CONSTANT integer := 4;
    n_taken         integer;
BEGIN
    FOR try IN 1..n_tries LOOP
        n_taken := 0;
        BEGIN
            WHILE n_taken < cardinality(destinations) LOOP
                PERFORM outbox.take_turn(destinations[n_taken + 1], message_groups[n_taken + 1]);
                n_taken := n_taken + 1;
                IF n_taken = 1 AND try < n_tries THEN
                    SET LOCAL lock_timeout = '100ms';
                END IF;
            END LOOP;
            PERFORM set_config('lock_timeout', callers_timeout, true);
            RETURN;
        EXCEPTION WHEN lock_not_available THEN
            IF n_taken = 0 OR try = n_tries THEN -- The caller's own lock_timeout has run out.
                RAISE;
            END IF;
        END;
        BEGIN
            PERFORM outbox.take_turn(destinations[n_taken + 1], message_groups[n_taken + 1]);
            PERFORM outbox.undo_block();
        EXCEPTION WHEN SQLSTATE 'OB001' THEN
            NULL;
        END;
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.take_turns IS 'Part of commit order: outbox.take_turn for each destination and group.';

-- is_partial is false by default. guard.sql explains the checks.
CREATE OR REPLACE FUNCTION outbox.lock_groups(
    destinations text[], message_groups text[], is_partial boolean DEFAULT outbox.check_schema() IS NOT NULL
) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
DECLARE
    witness outbox.message[]; -- If this fails, run `outbox migrate`.
    checked CONSTANT text := outbox.check_caller(CASE WHEN false THEN witness END);
BEGIN
    IF cardinality(message_groups) > 0 AND coalesce(cardinality(destinations), 0) NOT IN (1, cardinality(message_groups)) THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('got %s destinations for %s groups; allowed: one destination for all groups, or one for each',
                             coalesce(cardinality(destinations), 0), cardinality(message_groups)),
            HINT = $$For example outbox.lock_groups(ARRAY['orders'], ARRAY['customer-7', 'customer-8'])$$;
    ELSIF cardinality(destinations) = 1 THEN
        destinations := array_fill((SELECT unnest(destinations)), ARRAY[coalesce(cardinality(message_groups), 0)]);
    END IF;

    -- More groups than a transaction may hold are replaced by their destinations.
    SELECT array_agg(name ORDER BY name, message_group), array_agg(message_group ORDER BY name, message_group)
    INTO destinations, message_groups
    FROM (
        SELECT DISTINCT state.name, CASE WHEN count(*) OVER () <= 32 THEN given.message_group END COLLATE "C" AS message_group
        FROM unnest(destinations, message_groups) AS given (destination, message_group)
        JOIN outbox.destination AS state ON state.name = given.destination COLLATE "C" AND state.commit_order
        WHERE given.message_group IS NOT NULL
        GROUP BY state.name, given.message_group
    ) AS wanted;

    IF destinations IS NULL THEN
        RETURN;
    ELSIF is_partial THEN
        PERFORM outbox.lock_destination('*');
    ELSE
        PERFORM outbox.take_turns(destinations, message_groups);
    END IF;
END
$function$;
COMMENT ON FUNCTION outbox.lock_groups IS 'Locks the groups that this transaction will enqueue to, in an order that avoids deadlocks. Pass one destination for all groups, or one for each. It skips NULL groups and destinations without commit order. With is_partial, unknown groups may follow, so it locks every destination with commit order if it locks anything.';

CREATE OR REPLACE FUNCTION outbox.lock_destination(destination text) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
RETURN CASE WHEN outbox.check_schema() IS NULL THEN (
    SELECT outbox.take_turns(array_agg(state.name ORDER BY state.name), array_agg(NULL::text)) AS taken
    FROM outbox.destination AS state
    WHERE state.commit_order AND (lock_destination.destination COLLATE "C" = state.name OR lock_destination.destination = '*')
) END;
COMMENT ON FUNCTION outbox.lock_destination IS 'Locks all groups of a destination with commit order, for a transaction that does not know its groups in advance. ''*'' stands for all such destinations.';

CREATE OR REPLACE FUNCTION outbox.has_commit_order(destination text) RETURNS boolean
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    SELECT EXISTS (SELECT FROM outbox.destination AS state WHERE state.name = has_commit_order.destination COLLATE "C" AND state.commit_order)
$function$;
COMMENT ON FUNCTION outbox.has_commit_order IS 'Whether the destination has commit order. `outbox enqueue` then refuses a large file with groups, which would block producers.';
