-- Upgrades the outbox from schema version 16 to 17. Run it as the owner of the schema, in a transaction or not.
-- Producers and relays keep running. It reads no message, so it is quick however many there are.
DO $migration$
<<migration>>
DECLARE
    timeout_before  CONSTANT text := current_setting('lock_timeout');
    messages_before CONSTANT text := current_setting('client_min_messages');
    outbox_schema   oid;
    outbox_owner    regrole;
    old_relations   oid[];
    old_functions   oid[];
    statement       text;
BEGIN

PERFORM pg_advisory_xact_lock(x'006f7574626f7821'::bigint); -- The lock of `outbox migrate`.
-- Reading a table also refreshes this session's cache of functions, which may be outdated after the wait for that lock.
IF NOT EXISTS (SELECT FROM pg_catalog.pg_proc WHERE oid = to_regprocedure('outbox.schema_version()')) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'this SQL upgrades an outbox of version 16, but found no outbox',
        HINT = '`outbox migrate --print-sql` prints the SQL for this database.';
ELSIF outbox.schema_version() >= 17 THEN
    EXIT migration;
ELSIF outbox.schema_version() < 16 THEN
    RAISE object_not_in_prerequisite_state USING
        MESSAGE = format('this SQL upgrades an outbox of version 16, but found version %s', outbox.schema_version()),
        HINT = format('`outbox migrate --print-sql --from %s` prints the SQL for this database.', outbox.schema_version());
END IF;
IF current_setting('transaction_timeout', true) IS NOT NULL THEN -- Since Postgres 17.
    SET LOCAL transaction_timeout = 0;
END IF;

SELECT relnamespace, relowner INTO outbox_schema, outbox_owner FROM pg_catalog.pg_class WHERE oid = 'outbox.message'::regclass;
old_relations := ARRAY(SELECT oid FROM pg_catalog.pg_class WHERE relnamespace = outbox_schema);
old_functions := ARRAY(SELECT oid FROM pg_catalog.pg_proc WHERE pronamespace = outbox_schema);

-- begin sql/upgrade/lock.sql
-- Takes a migration's locks at the start of its transaction. Producers queue behind a lock that is waiting, so each try is short,
-- and they catch up between tries. After ten tries it fails with 55P03.
DO $lock$
BEGIN
    FOR try IN 1..10 LOOP
        BEGIN
            -- This lock blocks no producer. Autovacuum gives way to it after deadlock_timeout.
            SET LOCAL lock_timeout = '3s';
            LOCK TABLE outbox.message, outbox.destination, outbox.audit IN SHARE UPDATE EXCLUSIVE MODE;
            SET LOCAL lock_timeout = '500ms';
            LOCK TABLE outbox.message IN ACCESS EXCLUSIVE MODE;
            SET LOCAL lock_timeout = '30ms';
            LOCK TABLE outbox.destination, outbox.audit, outbox.dead_letter IN ACCESS EXCLUSIVE MODE;
            RETURN;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            PERFORM pg_sleep(0.5);
        END;
    END LOOP;
    RAISE lock_not_available USING MESSAGE = 'another transaction keeps the outbox locked: wait for it to end, then migrate again',
        HINT = 'outbox status names the oldest open transaction.';
END
$lock$;
-- end sql/upgrade/lock.sql
SET LOCAL lock_timeout = '100ms';
SET LOCAL client_min_messages = warning;

-- ---------------------------------------------------------------------------------------------------------
-- The changes

ALTER TABLE outbox.destination ADD COLUMN commit_order boolean NOT NULL DEFAULT false;
COMMENT ON COLUMN outbox.destination.commit_order IS 'Whether transactions that enqueue to the same group take turns, so that id order is commit order. Set it with the command outbox commit-order.';
COMMENT ON COLUMN outbox.audit.action IS 'What: redrive, discard, reroute, pause, resume, commit_order_on or commit_order_off.';

-- begin sql/schema/commit_order.sql
-- Commit order: where a destination has it, transactions that write to the same group take turns. docs/decisions.md gives the reasons.
--
-- A transaction holds up to three kinds of advisory lock until it ends. Their keys are 64-bit hashes that include the message table's oid.
--
--   destination   Shared by every transaction that writes to a group. One that announces too many groups takes it exclusively.
--   group         Exclusive. A transaction holds at most 32, so that it can't fill Postgres's lock table.
--   gate          Exclusive, one for each destination. It stands in for the group locks after the 32nd. Other transactions only wait
--                 until it is free and never keep it, so two that both reach their 33rd group don't deadlock over it.
--
-- The setting outbox_locks.groups lists the group locks that the transaction holds. A rollback to a savepoint undoes both together.

CREATE OR REPLACE FUNCTION outbox.wait_for_lock(key bigint) RETURNS void
LANGUAGE plpgsql
AS $function$
BEGIN
    PERFORM pg_advisory_xact_lock_shared(key);
    RAISE SQLSTATE 'OB001'; -- Only a rollback releases a transaction's lock.
EXCEPTION WHEN SQLSTATE 'OB001' THEN
    NULL;
END
$function$;
COMMENT ON FUNCTION outbox.wait_for_lock IS 'Part of commit order: waits until no other transaction holds this advisory lock.';

-- The session's lock lasts only for this one expression, so it is safe behind a transaction pooler.
CREATE OR REPLACE FUNCTION outbox.is_unlocked(key bigint) RETURNS boolean
LANGUAGE sql
RETURN CASE WHEN pg_try_advisory_lock_shared(key) THEN pg_advisory_unlock_shared(key) ELSE false END;
COMMENT ON FUNCTION outbox.is_unlocked IS 'Part of commit order: whether no other transaction holds this advisory lock.';

-- Every grouped message of such a destination comes here. So each lock is first tried in an expression, which costs less than PERFORM.
CREATE OR REPLACE FUNCTION outbox.take_turn(destination text, message_group text) RETURNS boolean
LANGUAGE plpgsql
AS $function$
DECLARE
    destination_key CONSTANT bigint := hashtextextended(destination COLLATE "C", 'outbox.message'::regclass::bigint);
    gate_key        CONSTANT bigint := ~destination_key;
    group_key       CONSTANT bigint := hashtextextended(message_group COLLATE "C", destination_key);
    held            CONSTANT bigint[] := string_to_array(current_setting('outbox_locks.groups', true), ',');
BEGIN
    IF group_key = ANY (held) THEN
        RETURN true;
    ELSIF message_group IS NULL AND coalesce(cardinality(held), 0) = 0 THEN
        PERFORM pg_advisory_xact_lock(destination_key);
        RETURN true;
    ELSIF NOT pg_try_advisory_xact_lock_shared(destination_key) THEN
        PERFORM pg_advisory_xact_lock_shared(destination_key);
    END IF;

    -- Behind the gate nobody else gets a new group, but one transaction may have had this group before.
    IF message_group IS NULL OR cardinality(held) >= 32 THEN
        IF NOT pg_try_advisory_xact_lock(gate_key) THEN
            PERFORM pg_advisory_xact_lock(gate_key);
        END IF;
        IF message_group IS NOT NULL AND NOT outbox.is_unlocked(group_key) THEN
            PERFORM outbox.wait_for_lock(group_key);
        END IF;
        RETURN true;
    END IF;

    -- The gate is checked after the group is locked, so its next holder will find that lock. While the gate is closed, the group's lock
    -- is given up again, because the gate's holder may need it.
    LOOP
        BEGIN
            IF NOT pg_try_advisory_xact_lock(group_key) THEN
                PERFORM pg_advisory_xact_lock(group_key);
            END IF;
            IF outbox.is_unlocked(gate_key) THEN
                RETURN set_config('outbox_locks.groups', array_to_string(held || group_key, ','), true) IS NOT NULL;
            END IF;
            RAISE SQLSTATE 'OB001';
        EXCEPTION WHEN SQLSTATE 'OB001' THEN
            PERFORM outbox.wait_for_lock(gate_key);
        END;
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.take_turn IS 'Part of commit order: waits until this transaction has the group to itself, and returns true. A NULL group stands for the whole destination.';

CREATE OR REPLACE FUNCTION outbox.order_message() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
DECLARE
    ids      regclass;
    is_taken boolean;
BEGIN
    PERFORM FROM outbox.destination AS state WHERE state.name = NEW.destination AND state.commit_order;
    IF NOT FOUND THEN
        RETURN NEW;
    ELSIF current_setting('session_replication_role') = 'replica' THEN -- A subscription copies rows that are in order already.
        RETURN NEW;
    END IF;

    -- Postgres drew the row's id before this trigger ran. It stands if it is still the latest once we have our turn.
    ids := pg_get_serial_sequence('outbox.message', 'id');
    IF (CASE WHEN outbox.take_turn(NEW.destination, NEW.message_group) THEN pg_sequence_last_value(ids) = NEW.id END) THEN
        RETURN NEW;
    END IF;

    -- An id that the statement gave stands too, as in a restore or an upsert. It is not the session's latest, or its row exists.
    BEGIN
        IF NEW.id IS DISTINCT FROM currval(ids) THEN
            RETURN NEW;
        END IF;
    EXCEPTION WHEN object_not_in_prerequisite_state THEN -- The session has drawn no id.
        RETURN NEW;
    END;
    IF current_setting('transaction_isolation') <> 'serializable' THEN -- There, this read would make producers conflict.
        -- EXECUTE, because a plan kept from when the table was empty would scan it.
        EXECUTE 'SELECT true FROM outbox.message WHERE id = $1' INTO is_taken USING NEW.id;
    END IF;
    IF is_taken IS NULL THEN
        NEW.id := nextval(ids);
    END IF;
    RETURN NEW;
END
$function$;
COMMENT ON FUNCTION outbox.order_message IS 'Before the INSERT of a grouped message for a destination with commit order, waits for the group''s turn, and draws the id again if it is no longer the latest.';

DROP TRIGGER IF EXISTS message_ordered ON outbox.message;
CREATE TRIGGER message_ordered BEFORE INSERT ON outbox.message FOR EACH ROW
    WHEN (NEW.message_group IS NOT NULL)
    EXECUTE FUNCTION outbox.order_message();
ALTER TABLE outbox.message ENABLE ALWAYS TRIGGER message_ordered;

-- Callers pass the pairs sorted, so they can't deadlock with each other. A transaction that locks message by message may go in another
-- order. So if a later pair is not free soon, this gives all back and waits for that one. The last try just waits, so it can't starve.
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
            RAISE SQLSTATE 'OB001';
        EXCEPTION WHEN SQLSTATE 'OB001' THEN
            NULL;
        END;
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.take_turns IS 'Part of commit order: outbox.take_turn for each destination and group.';

CREATE OR REPLACE FUNCTION outbox.lock_groups(destinations text[], message_groups text[]) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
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
    PERFORM outbox.take_turns(array_agg(name ORDER BY name, message_group), array_agg(message_group ORDER BY name, message_group))
    FROM (
        SELECT DISTINCT state.name, CASE WHEN count(*) OVER () <= 32 THEN given.message_group END COLLATE "C" AS message_group
        FROM unnest(destinations, message_groups) AS given (destination, message_group)
        JOIN outbox.destination AS state ON state.name = given.destination COLLATE "C" AND state.commit_order
        WHERE given.message_group IS NOT NULL
        GROUP BY state.name, given.message_group
    ) AS wanted
    HAVING count(*) > 0;
END
$function$;
COMMENT ON FUNCTION outbox.lock_groups IS 'Locks the groups that this transaction will enqueue to, in an order that avoids deadlocks. Pass one destination for all groups, or one for each. It skips NULL groups and destinations without commit order.';

CREATE OR REPLACE FUNCTION outbox.lock_destination(destination text) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    SELECT outbox.take_turns(array_agg(state.name ORDER BY state.name), array_agg(NULL::text))
    FROM outbox.destination AS state
    WHERE state.commit_order AND lock_destination.destination COLLATE "C" IN (state.name, '*')
$function$;
COMMENT ON FUNCTION outbox.lock_destination IS 'Locks all groups of a destination with commit order, for a transaction that does not know its groups in advance. ''*'' stands for all such destinations.';
-- end sql/schema/commit_order.sql

-- begin sql/schema/version.sql
-- What every program checks at its start.

CREATE OR REPLACE FUNCTION outbox.schema_version() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 17;
COMMENT ON FUNCTION outbox.schema_version IS 'Number of the latest migration; every program checks it at its start.';

CREATE OR REPLACE FUNCTION outbox.serves_since() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 8;
COMMENT ON FUNCTION outbox.serves_since IS 'Number of the oldest migration whose programs still work with this outbox, so that functions can be deployed after a migration.';
-- end sql/schema/version.sql

-- ---------------------------------------------------------------------------------------------------------
-- Owners and rights

-- Every new table, view, sequence and function goes to the outbox's owner, because a superuser may be migrating for it. Each also loses
-- what PUBLIC and default privileges were given, so only the grants below apply.
FOR statement IN
    WITH created AS (
        SELECT CASE WHEN c.relkind = 'S' THEN 'SEQUENCE' ELSE 'TABLE' END AS kind, c.oid::regclass::text AS name,
               c.relowner AS creator, c.relacl AS rights
        FROM pg_catalog.pg_class AS c
        WHERE c.relnamespace = outbox_schema AND c.relkind IN ('r', 'v', 'S') AND c.oid <> ALL (old_relations)
        UNION ALL
        SELECT 'ROUTINE', f.oid::regprocedure::text, f.proowner, coalesce(f.proacl, acldefault('f', f.proowner))
        FROM pg_catalog.pg_proc AS f
        WHERE f.pronamespace = outbox_schema AND f.oid <> ALL (old_functions)
    ), steps AS (
        SELECT 1 AS step, format('REVOKE ALL ON %s %s FROM %s', kind, name,
                                 CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END) AS command
        FROM created CROSS JOIN aclexplode(rights) AS a
        WHERE a.grantee <> creator
        UNION
        -- Sequences come last, because that of an identity column can only change its owner together with its table.
        SELECT CASE WHEN kind = 'SEQUENCE' THEN 3 ELSE 2 END, format('ALTER %s %s OWNER TO %s', kind, name, outbox_owner)
        FROM created
        WHERE creator <> outbox_owner
    )
    SELECT command FROM steps ORDER BY step
LOOP
    EXECUTE statement;
END LOOP;

-- Every role that may enqueue may also lock groups. That is outbox_producer, and logins with direct grants.
FOR statement IN
    SELECT DISTINCT format('GRANT EXECUTE ON FUNCTION %s TO %s', 'outbox.lock_groups, outbox.lock_destination', a.grantee::regrole)
    FROM pg_catalog.pg_proc AS f CROSS JOIN aclexplode(f.proacl) AS a
    WHERE f.pronamespace = outbox_schema AND f.proname = 'enqueue' AND a.grantee <> 0
LOOP
    EXECUTE statement;
END LOOP;

PERFORM set_config('lock_timeout', timeout_before, true), set_config('client_min_messages', messages_before, true);
END
$migration$;
