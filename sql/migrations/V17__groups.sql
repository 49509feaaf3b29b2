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

-- Commit order names the sequence, because looking it up would slow every message.
IF to_regclass('outbox.message_id_seq') IS DISTINCT FROM pg_get_serial_sequence('outbox.message', 'id')::regclass THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'the sequence of the message ids has been renamed, but version 17 needs its name',
        HINT = format('Run ALTER SEQUENCE %s RENAME TO message_id_seq, and migrate again.', pg_get_serial_sequence('outbox.message', 'id'));
END IF;

SELECT relnamespace, relowner INTO outbox_schema, outbox_owner FROM pg_catalog.pg_class WHERE oid = 'outbox.message'::regclass;
-- On a logical subscriber, migration 16 has created two of the new tables already.
old_relations := ARRAY(SELECT oid FROM pg_catalog.pg_class
                       WHERE relnamespace = outbox_schema AND relname NOT IN ('relay_bookmark', 'late_message'));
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

ALTER TABLE outbox.destination ADD COLUMN IF NOT EXISTS commit_order boolean NOT NULL DEFAULT false;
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
BEGIN
    PERFORM FROM outbox.destination AS state WHERE state.name = NEW.destination AND state.commit_order;
    IF NOT FOUND OR current_setting('session_replication_role') = 'replica' THEN -- A subscription's rows are in order already.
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
COMMENT ON FUNCTION outbox.order_message IS 'Before the INSERT of a grouped message for a destination with commit order, waits for the group''s turn, and draws the id again if it is no longer the latest.';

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

CREATE OR REPLACE FUNCTION outbox.lock_groups(destinations text[], message_groups text[], is_partial boolean DEFAULT false) RETURNS void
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
AS $function$
    SELECT outbox.take_turns(array_agg(state.name ORDER BY state.name), array_agg(NULL::text))
    FROM outbox.destination AS state
    WHERE state.commit_order AND lock_destination.destination COLLATE "C" IN (state.name, '*')
$function$;
COMMENT ON FUNCTION outbox.lock_destination IS 'Locks all groups of a destination with commit order, for a transaction that does not know its groups in advance. ''*'' stands for all such destinations.';
-- end sql/schema/commit_order.sql

-- begin sql/schema/bookmark.sql
-- The bookmark tells queries where the unfinished messages are, so that a long transaction elsewhere does not slow them.
--
-- While any snapshot is open, the indexes keep an entry for every message sent since. A query that starts at the beginning of an index
-- has to visit them all. The bookmark holds a lower bound for each index, and relays move it forward as they work.
--
-- It is never a guess. In every snapshot, each unfinished message is in at least one of these places:
--
--   1. Within the bookmark's bounds.
--   2. At an id that the bookmark has not read yet: next_id or higher.
--   3. In outbox.late_message. Triggers note each message that is inserted or changed with an id below outbox.late_below.
--   4. At an id that a transaction could write without such a note, because it began before late_below was raised. The bookmark lists
--      the transactions that were open. Once one has ended, the ids from its bound on count as unread again.
--      bookmark_transactions.sql keeps that list.
--
-- Without a valid bookmark, queries start at the beginning of each index. bookmark_read.sql reads it, and bookmark_move.sql moves it.

-- On a logical subscriber, migration 16 has created the two tables already.
CREATE TABLE IF NOT EXISTS outbox.relay_bookmark (
    moved_by          xid8 NOT NULL,
    moved_at          timestamptz NOT NULL DEFAULT now(),
    trigger_version   text NOT NULL,
    late_below        bigint NOT NULL,
    next_id           bigint NOT NULL,
    open_transactions jsonb NOT NULL,
    bounds            jsonb NOT NULL,
    PRIMARY KEY (moved_by)
);
COMMENT ON TABLE outbox.relay_bookmark IS 'Where the unfinished messages are, so that relays skip those already sent. Deleting its row is safe: relays make a new one.';
COMMENT ON COLUMN outbox.relay_bookmark.moved_by IS 'The transaction that wrote it. Each move inserts a new row, because an open snapshot would make readers visit every updated version.';
COMMENT ON COLUMN outbox.relay_bookmark.moved_at IS 'When it was written; for people.';
COMMENT ON COLUMN outbox.relay_bookmark.trigger_version IS 'The catalog rows of the two triggers that fill outbox.late_message. If one was disabled since, it differs and the bookmark is ignored.';
COMMENT ON COLUMN outbox.relay_bookmark.late_below IS 'The value of the sequence outbox.late_below when it was written.';
COMMENT ON COLUMN outbox.relay_bookmark.next_id IS 'The first id that it has not read.';
COMMENT ON COLUMN outbox.relay_bookmark.open_transactions IS 'For each transaction that was open, the lowest id that it can have written without a row in outbox.late_message.';
COMMENT ON COLUMN outbox.relay_bookmark.bounds IS 'For each destination with unfinished messages, the columns of outbox.bounds.';

CREATE TABLE IF NOT EXISTS outbox.late_message (
    written_by xid8 NOT NULL,
    id         bigint NOT NULL,
    note_id    uuid NOT NULL DEFAULT gen_random_uuid(),
    PRIMARY KEY (written_by, note_id)
);
COMMENT ON TABLE outbox.late_message IS 'Messages that were inserted or changed behind the bookmark, such as retries and redrives. Relays delete the rows. If you delete any, delete the bookmark too.';
COMMENT ON COLUMN outbox.late_message.written_by IS 'The transaction that wrote the message, or a long one that may have.';
COMMENT ON COLUMN outbox.late_message.id IS 'The id of the message.';
COMMENT ON COLUMN outbox.late_message.note_id IS 'Random, so that the rows of a subscriber never collide with those of its publisher.';

-- A sequence, because every transaction sees its new value at once, whatever its isolation level.
CREATE SEQUENCE outbox.late_below MINVALUE -9223372036854775808 OWNED BY outbox.relay_bookmark.late_below;
COMMENT ON SEQUENCE outbox.late_below IS 'A message that is written with an id below its value gets a row in outbox.late_message. It numbers nothing.';
DO $start$ BEGIN PERFORM setval('outbox.late_below', -9223372036854775808); END $start$;

CREATE OR REPLACE FUNCTION outbox.note_late_message() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    -- The triggers also fire if they read NULL: the sequence has no value after a restore of the schema alone, and since Postgres 18
    -- a login that may not read it gets no error.
    IF NEW.id < pg_sequence_last_value('outbox.late_below') THEN
        INSERT INTO outbox.late_message (written_by, id) VALUES (pg_current_xact_id(), NEW.id);
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.note_late_message IS 'After a message was written behind the bookmark, notes it in outbox.late_message.';

-- AFTER, so that the transaction has its id before it reads late_below. Every enqueue prepares this condition anew, so keep it short.
CREATE TRIGGER message_inserted_late AFTER INSERT ON outbox.message FOR EACH ROW
    WHEN ((NEW.id < pg_sequence_last_value('outbox.late_below')) IS NOT FALSE)
    EXECUTE FUNCTION outbox.note_late_message();

-- The bounds depend on these columns. A claim changes none of them.
CREATE TRIGGER message_updated_late
    AFTER UPDATE OF id, destination, message_group, created_at, available_at, first_failed_at, dispatched_at, dead_at, holds_group
    ON outbox.message FOR EACH ROW
    WHEN (NEW.dispatched_at IS NULL AND (NEW.id < pg_sequence_last_value('outbox.late_below')) IS NOT FALSE)
    EXECUTE FUNCTION outbox.note_late_message();

ALTER TABLE outbox.message ENABLE ALWAYS TRIGGER message_inserted_late, ENABLE ALWAYS TRIGGER message_updated_late;
-- end sql/schema/bookmark.sql

-- begin sql/schema/bookmark_read.sql
-- Reads the bookmark of bookmark.sql. Queries call outbox.bounds, and outbox.group_heads with its result.
--
-- The functions are STABLE, so they see the snapshot of the query that calls them.

CREATE OR REPLACE FUNCTION outbox.read_bookmark(
    OUT is_valid boolean, OUT stored outbox.relay_bookmark, OUT trigger_version text, OUT snapshot pg_snapshot, OUT unread_from bigint,
    OUT late_ids bigint[], OUT late_rows tid[]
) RETURNS record
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    lowest_id CONSTANT bigint := -9223372036854775808;
    most_late CONSTANT integer := 50000;
    ended     xid8[];
BEGIN
    snapshot := pg_current_snapshot();
    SELECT string_agg(t.oid || '/' || t.xmin, ' ' ORDER BY t.tgname) INTO trigger_version
    FROM pg_catalog.pg_trigger AS t
    WHERE t.tgrelid = 'outbox.message'::regclass AND t.tgname IN ('message_inserted_late', 'message_updated_late') AND t.tgenabled = 'A'
    HAVING count(*) = 2;

    SELECT * INTO stored FROM outbox.relay_bookmark AS b ORDER BY b.moved_by DESC LIMIT 1;
    IF stored.trigger_version = trigger_version AND stored.late_below <= pg_sequence_last_value('outbox.late_below')
       AND NOT row_security_active('outbox.late_message')
       -- A row that was restored or replicated has the transaction ids of another server.
       AND (SELECT b.xmin = b.moved_by::xid FROM outbox.relay_bookmark AS b WHERE b.moved_by = stored.moved_by)
    THEN
        SELECT array_agg(t.key::xid8), least(stored.next_id, min((t.value ->> 'from_id')::bigint)) INTO ended, unread_from
        FROM jsonb_each(stored.open_transactions) AS t
        WHERE pg_visible_in_snapshot(t.key::xid8, snapshot);

        SELECT array_agg(late.id), array_agg(late.ctid), count(*) <= most_late INTO late_ids, late_rows, is_valid
        FROM (
            SELECT l.id, l.ctid FROM outbox.late_message AS l WHERE l.written_by > stored.moved_by
            UNION ALL
            SELECT l.id, l.ctid FROM outbox.late_message AS l WHERE l.written_by = ANY (ended)
            LIMIT most_late + 1
        ) AS late;
    END IF;

    IF is_valid IS NOT TRUE THEN -- Like a bookmark that has read nothing.
        is_valid := false;
        stored.late_below := lowest_id;
        stored.open_transactions := '{}';
        stored.bounds := '{}';
        unread_from := lowest_id;
        late_ids := NULL;
        late_rows := NULL;
    END IF;
END
$function$;
COMMENT ON FUNCTION outbox.read_bookmark IS 'Part of outbox.bounds: the stored bookmark, and the messages that it does not cover in this snapshot.';

CREATE OR REPLACE FUNCTION outbox.unpack_bounds(
    bounds jsonb, OUT destination text, OUT fresh_from bigint, OUT scheduled_from timestamptz, OUT since_from timestamptz,
    OUT groups jsonb, OUT unlisted_from bigint
) RETURNS SETOF record
LANGUAGE sql STABLE
AS $function$
    SELECT b.key, (b.value ->> 'fresh_from')::bigint, (b.value ->> 'scheduled_from')::timestamptz,
           (b.value ->> 'since_from')::timestamptz, b.value -> 'groups', (b.value ->> 'unlisted_from')::bigint
    FROM jsonb_each(bounds) AS b
$function$;
COMMENT ON FUNCTION outbox.unpack_bounds IS 'Part of outbox.bounds: stored bounds as rows.';

CREATE OR REPLACE FUNCTION outbox.widen_bounds(bounds jsonb, first_id bigint, last_id bigint, ids bigint[]) RETURNS jsonb
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    most_groups CONSTANT integer := 2000;
    in_memory   CONSTANT jsonb := bounds || '{}'; -- A stored value would be decompressed for each lookup.
BEGIN
    RETURN in_memory || coalesce((
        WITH unfinished AS (
            SELECT m.id, m.destination, m.message_group, m.created_at, m.available_at, m.first_failed_at
            FROM outbox.message AS m
            WHERE m.id BETWEEN first_id AND last_id AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
            UNION ALL
            SELECT m.id, m.destination, m.message_group, m.created_at, m.available_at, m.first_failed_at
            FROM outbox.message AS m
            WHERE m.id = ANY (ids) AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
        ),
        of_group AS (
            SELECT destination, message_group, min(id) AS from_id,
                   row_number() OVER (PARTITION BY destination ORDER BY min(id)) <= most_groups AS is_listed,
                   min(id) FILTER (WHERE message_group IS NULL AND available_at IS NULL) AS fresh_from,
                   min(available_at) FILTER (WHERE message_group IS NULL) AS scheduled_from,
                   min(coalesce(first_failed_at, greatest(created_at, available_at)))
                       FILTER (WHERE message_group IS NOT NULL OR available_at IS NOT NULL) AS since_from
            FROM unfinished
            GROUP BY destination, message_group
        ),
        of_destination AS (
            SELECT destination,
                   least(min(fresh_from), (in_memory #>> ARRAY[destination, 'fresh_from'])::bigint) AS fresh_from,
                   least(min(scheduled_from), (in_memory #>> ARRAY[destination, 'scheduled_from'])::timestamptz) AS scheduled_from,
                   least(min(since_from), (in_memory #>> ARRAY[destination, 'since_from'])::timestamptz) AS since_from,
                   coalesce(in_memory #> ARRAY[destination, 'groups'], '{}') || coalesce(
                       jsonb_object_agg(message_group, least(from_id, (in_memory #>> ARRAY[destination, 'groups', message_group])::bigint))
                           FILTER (WHERE message_group IS NOT NULL AND is_listed),
                       '{}'
                   ) AS groups,
                   least(min(from_id) FILTER (WHERE message_group IS NOT NULL AND NOT is_listed),
                         (in_memory #>> ARRAY[destination, 'unlisted_from'])::bigint) AS unlisted_from
            FROM of_group
            GROUP BY destination
        )
        SELECT jsonb_object_agg(destination, to_jsonb(of_destination) - 'destination') FROM of_destination
    ), '{}');
END
$function$;
COMMENT ON FUNCTION outbox.widen_bounds IS 'Part of outbox.bounds: bounds that also cover the unfinished messages in that range of ids, and those with these ids.';

-- Each column is where to start in an index. It is NULL if the destination has nothing there.
--
--   fresh_from       an id in message_fresh_idx
--   scheduled_from   a time in message_scheduled_idx
--   since_from       a time in message_age_idx
--   groups           an id in message_group_idx for each listed group, as a JSON object
--   unlisted_from    an id in message_group_idx for every group. It is set if there were too many to list.
--
-- It reads the messages that the bookmark has not read, unless there are more than about most_unread. The bounds are then less tight.
-- The settings keep the cached plans independent of statistics.
CREATE OR REPLACE FUNCTION outbox.bounds(
    names text[], most_unread integer DEFAULT 200000, OUT destination text, OUT fresh_from bigint, OUT scheduled_from timestamptz,
    OUT since_from timestamptz, OUT groups jsonb, OUT unlisted_from bigint
) RETURNS SETOF record
LANGUAGE plpgsql STABLE ROWS 1
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    highest_id CONSTANT bigint := 9223372036854775807;
    mark       CONSTANT record := outbox.read_bookmark();
    known      jsonb;
BEGIN
    IF mark.is_valid THEN
        -- Comparing ids is quicker than counting. The offset allows for a few rows that were imported with high ids.
        PERFORM FROM outbox.message AS m WHERE m.id >= mark.unread_from + most_unread ORDER BY m.id OFFSET most_unread / 100 LIMIT 1;
        IF NOT FOUND THEN
            known := outbox.widen_bounds((mark.stored).bounds, mark.unread_from, highest_id, mark.late_ids);
            RETURN QUERY SELECT * FROM outbox.unpack_bounds(known) AS b WHERE names IS NULL OR b.destination = ANY (names);
            RETURN;
        END IF;
    END IF;

    -- There is too much to read, so an unread message can be in any destination, group or time. Only its id is bounded.
    known := outbox.widen_bounds((mark.stored).bounds, NULL, NULL, mark.late_ids);
    IF names IS NULL THEN
        WITH RECURSIVE fresh (name) AS (
            SELECT '' COLLATE "C"
            UNION ALL
            SELECT (SELECT m.destination
                    FROM outbox.message AS m
                    WHERE m.destination > fresh.name AND m.id >= mark.unread_from
                      AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                    ORDER BY m.destination, m.id
                    LIMIT 1)
            FROM fresh
            WHERE fresh.name IS NOT NULL
        ),
        other (name) AS (
            SELECT '' COLLATE "C"
            UNION ALL
            SELECT (SELECT m.destination
                    FROM outbox.message AS m
                    WHERE m.destination > other.name
                      AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                    ORDER BY m.destination, coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
                    LIMIT 1)
            FROM other
            WHERE other.name IS NOT NULL
        )
        SELECT array_agg(found.name) INTO names
        FROM (SELECT name FROM fresh UNION SELECT name FROM other UNION SELECT jsonb_object_keys(known)) AS found
        WHERE found.name <> '';
    END IF;
    RETURN QUERY
        SELECT name, least((known #>> ARRAY[name, 'fresh_from'])::bigint, mark.unread_from),
               timestamptz '-infinity', timestamptz '-infinity', coalesce(known #> ARRAY[name, 'groups'], '{}'),
               least((known #>> ARRAY[name, 'unlisted_from'])::bigint, mark.unread_from)
        FROM (SELECT DISTINCT unnest(names)) AS asked (name);
END
$function$;
COMMENT ON FUNCTION outbox.bounds IS 'For these destinations, or for all if NULL: where their unfinished messages start in each index. A destination without a row has none.';

-- Postgres inlines this function, so a query pays only for the rows that it takes.
CREATE OR REPLACE FUNCTION outbox.group_heads(
    destination text, groups jsonb, unlisted_from bigint, first_group text, most bigint,
    OUT message_group text, OUT id bigint, OUT is_dead boolean, OUT free_at timestamptz, OUT lost_claims integer
) RETURNS SETOF record
LANGUAGE sql STABLE
AS $function$
    WITH RECURSIVE unlisted AS (
        -- Appending U+0001 gives the next possible name.
        SELECT first_group COLLATE "C" AS next_group, NULL::text COLLATE "C" AS message_group, NULL::bigint AS id,
               NULL::timestamptz AS dead_at, NULL::timestamptz AS available_at, NULL::timestamptz AS locked_until, 0 AS lost_claims
        WHERE unlisted_from IS NOT NULL
        UNION ALL
        SELECT head.message_group || chr(1), head.*
        FROM unlisted
        CROSS JOIN LATERAL (
            SELECT m.message_group, m.id, m.dead_at, m.available_at, m.locked_until, m.lost_claims
            FROM outbox.message AS m
            WHERE m.destination = group_heads.destination AND m.message_group >= unlisted.next_group AND m.id >= unlisted_from
              AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
            ORDER BY m.message_group, m.id
            LIMIT 1
        ) AS head
    )
    SELECT head.message_group, head.id, head.dead_at IS NOT NULL, greatest(head.available_at, head.locked_until, '-infinity'),
           head.lost_claims + (head.locked_until IS NOT NULL)::integer
    FROM (
        (SELECT head.*
         FROM (
             SELECT listed.key COLLATE "C" AS name, least(listed.value::bigint, unlisted_from) AS from_id
             FROM jsonb_each_text(groups) AS listed
             WHERE listed.key COLLATE "C" >= first_group
             ORDER BY 1
         ) AS listed
         CROSS JOIN LATERAL (
             SELECT m.message_group, m.id, m.dead_at, m.available_at, m.locked_until, m.lost_claims
             FROM outbox.message AS m
             WHERE m.destination = group_heads.destination
               AND (m.message_group, m.id) >= (listed.name, listed.from_id) AND m.message_group <= listed.name
               AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
             ORDER BY m.message_group, m.id
             LIMIT 1
         ) AS head
         ORDER BY listed.name
         LIMIT most)
        UNION ALL
        (SELECT u.message_group, u.id, u.dead_at, u.available_at, u.locked_until, u.lost_claims
         FROM unlisted AS u
         WHERE NOT groups ? u.message_group
         LIMIT most)
    ) AS head
$function$;
COMMENT ON FUNCTION outbox.group_heads IS 'The first unfinished message of each group from that name on, for a row of outbox.bounds: of the first listed groups by name, and of as many unlisted ones.';
-- end sql/schema/bookmark_read.sql

-- begin sql/schema/bookmark_transactions.sql
-- Keeps the list of open transactions in the bookmark of bookmark.sql. Each entry has:
--
--   from_id   the lowest id that the transaction can have written without a row in outbox.late_message
--   since     when it was first listed
--   n_notes   how many such rows were made on its behalf

CREATE OR REPLACE FUNCTION outbox.list_open_transactions(stored outbox.relay_bookmark, snapshot pg_snapshot, own_xid xid8) RETURNS jsonb
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    -- A transaction that the stored bookmark does not list began after it.
    new_entry CONSTANT jsonb := jsonb_build_object('from_id', stored.late_below, 'since', now(), 'n_notes', 0);
BEGIN
    RETURN coalesce((
        SELECT jsonb_object_agg(t.xid, coalesce(stored.open_transactions -> t.xid, new_entry))
        FROM (
            -- A snapshot lists the open transactions only below its xmax.
            SELECT pg_snapshot_xip(snapshot)::text
            UNION ALL
            SELECT generate_series(pg_snapshot_xmax(snapshot)::text::bigint, own_xid::text::bigint - 1)::text
        ) AS t (xid)
    ), '{}');
END
$function$;
COMMENT ON FUNCTION outbox.list_open_transactions IS 'Part of outbox.move_bookmark: the transactions with a lower id than own_xid that are open in the snapshot.';

-- When a transaction ends, the ids from its from_id on are read again. After an hour that would be millions, so this raises from_id.
--
-- An open transaction can have written an id only if no row with it is visible, or if the visible row has an xmax. Those ids get a
-- note in its name. If it writes any other id later, the trigger notes that, because next_id is not above late_below.
CREATE OR REPLACE FUNCTION outbox.narrow_long_transaction(open_transactions jsonb, next_id bigint) RETURNS jsonb
LANGUAGE plpgsql
AS $function$
DECLARE
    long_after CONSTANT interval := '5 seconds';
    margin     CONSTANT numeric := 5000;
    most_ids   CONSTANT numeric := 100000;
    most_notes CONSTANT integer := 20000;
    long       record;
    to_id      bigint;
    is_open    boolean;
    in_doubt   bigint[];
    entry      jsonb;
BEGIN
    -- Stay clear of the ids that short transactions and claims are still writing. Each of those would need a note.
    WITH listed AS (
        SELECT t.key AS xid, e.from_id, e.n_notes, e.since <= now() - long_after AS is_long
        FROM jsonb_each(open_transactions) AS t
        CROSS JOIN LATERAL jsonb_to_record(t.value) AS e (from_id bigint, since timestamptz, n_notes integer)
    )
    SELECT xid, from_id, n_notes, least(next_id, (SELECT min(from_id) FROM listed WHERE NOT is_long)) - margin AS quiet_below INTO long
    FROM listed
    WHERE is_long AND n_notes <= most_notes
    ORDER BY from_id
    LIMIT 1;
    IF NOT FOUND OR long.quiet_below < long.from_id + margin THEN
        RETURN open_transactions;
    END IF;
    to_id := least(long.quiet_below, long.from_id + most_ids);

    -- One statement, so that the transaction is open in the snapshot that reads the rows.
    SELECT NOT pg_visible_in_snapshot(long.xid::xid8, pg_current_snapshot()), ARRAY(
        SELECT generate_series(long.from_id, to_id - 1)
        EXCEPT
        SELECT m.id FROM outbox.message AS m WHERE m.id >= long.from_id AND m.id < to_id AND m.xmax = '0'
    ) INTO is_open, in_doubt;
    IF NOT is_open THEN
        RETURN open_transactions;
    END IF;

    entry := open_transactions -> long.xid || jsonb_build_object('n_notes', long.n_notes + cardinality(in_doubt));
    -- With too many notes, its from_id stays where it is for good.
    IF long.n_notes + cardinality(in_doubt) <= most_notes THEN
        INSERT INTO outbox.late_message (written_by, id) SELECT long.xid::xid8, unnest(in_doubt);
        entry := entry || jsonb_build_object('from_id', to_id);
    END IF;
    RETURN jsonb_set(open_transactions, ARRAY[long.xid], entry);
END
$function$;
COMMENT ON FUNCTION outbox.narrow_long_transaction IS 'Part of outbox.move_bookmark: the list, with a higher from_id for the long transaction that has the lowest.';
-- end sql/schema/bookmark_transactions.sql

-- begin sql/schema/bookmark_move.sql
-- Moves the bookmark of bookmark.sql. A relay calls prepare_bookmark, and if that returns true, move_bookmark in a new transaction.
--
-- It takes two transactions because the second one's id must be drawn after late_below was raised. Every writer that saw the old
-- late_below then has a lower transaction id, so the move can list it as open.

CREATE OR REPLACE FUNCTION outbox.lock_bookmark() RETURNS boolean
LANGUAGE plpgsql
AS $function$
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' OR pg_current_xact_id_if_assigned() IS NOT NULL THEN
        RAISE active_sql_transaction USING MESSAGE = 'moving the bookmark needs a READ COMMITTED transaction of its own';
    END IF;
    -- If row security hides messages from the owner, the bookmark would hide them from everybody.
    IF current_setting('transaction_read_only') = 'on' OR row_security_active('outbox.message') THEN
        RETURN false;
    END IF;
    SET LOCAL synchronous_commit = off; -- If a crash loses the move, the bookmark before it is still valid.
    RETURN pg_try_advisory_xact_lock(hashtextextended('bookmark', 'outbox.relay_bookmark'::regclass::oid::bigint));
END
$function$;
COMMENT ON FUNCTION outbox.lock_bookmark IS 'Part of outbox.move_bookmark: whether this transaction may change the bookmark. It waits for nobody.';

CREATE OR REPLACE FUNCTION outbox.prepare_bookmark(is_stale boolean) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    most_deleted CONSTANT integer := 100000;
    mark         record;
    last_id      bigint;
    n_unread     numeric;
    n_deleted    bigint;
BEGIN
    IF NOT outbox.lock_bookmark() THEN
        RETURN false;
    END IF;
    mark := outbox.read_bookmark();
    last_id := pg_sequence_last_value(pg_get_serial_sequence('outbox.message', 'id'));

    IF mark.is_valid AND last_id >= (mark.stored).late_below THEN
        -- A move rewrites the bounds, so large ones wait for more messages. Short runs never say is_stale, so age counts too.
        n_unread := last_id::numeric - mark.unread_from + coalesce(cardinality(mark.late_ids), 0);
        IF NOT (is_stale
                OR n_unread >= greatest(200, least(pg_column_size((mark.stored).bounds) / 50, 2000))
                OR (mark.stored).moved_at < now() - interval '1 minute' AND (mark.stored).bounds <> '{}')
        THEN
            RETURN false;
        END IF;
    ELSIF (mark.stored).moved_by IS NOT NULL THEN
        -- The bookmark is invalid, or the ids were restarted. It must be gone before a later call lowers late_below.
        DELETE FROM outbox.relay_bookmark;
        RETURN false;
    ELSIF mark.trigger_version IS NULL OR last_id IS NULL THEN
        RETURN false;
    ELSE
        -- The first bookmark reads every message, so it needs no notes.
        DELETE FROM outbox.late_message WHERE ctid = ANY (ARRAY(SELECT ctid FROM outbox.late_message LIMIT most_deleted));
        GET DIAGNOSTICS n_deleted = ROW_COUNT;
        IF n_deleted = most_deleted THEN
            RETURN false;
        END IF;
    END IF;
    PERFORM setval('outbox.late_below', last_id);
    RETURN true;
END
$function$;
COMMENT ON FUNCTION outbox.prepare_bookmark IS 'Whether to call outbox.move_bookmark next. That is so if many messages are new, or if the caller has sent many and says is_stale.';

CREATE OR REPLACE FUNCTION outbox.tighten_bounds(bounds jsonb, most_groups integer) RETURNS jsonb
LANGUAGE plpgsql STABLE
AS $function$
BEGIN
    RETURN coalesce((
        WITH loose AS MATERIALIZED (
            SELECT * FROM outbox.unpack_bounds(bounds)
        ),
        head AS (
            SELECT loose.destination, head.message_group, head.id, row_number() OVER (PARTITION BY loose.destination ORDER BY head.id) AS place
            FROM loose
            CROSS JOIN LATERAL outbox.group_heads(loose.destination, loose.groups, NULL, '', NULL) AS head
        ),
        -- Each destination lists its oldest groups. They take turns, so that a paused one can't use up the list.
        of_destination AS (
            SELECT destination, jsonb_object_agg(message_group, id) FILTER (WHERE is_listed) AS groups,
                   min(id) FILTER (WHERE NOT is_listed) AS unlisted_from
            FROM (SELECT *, row_number() OVER (ORDER BY place, id) <= most_groups AS is_listed FROM head) AS in_turn
            GROUP BY destination
        ),
        tight AS MATERIALIZED (
            SELECT loose.destination,
                   (SELECT m.id
                    FROM outbox.message AS m
                    WHERE loose.fresh_from IS NOT NULL
                      AND (m.destination, m.id) >= (loose.destination, loose.fresh_from) AND m.destination <= loose.destination
                      AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                    ORDER BY m.destination, m.id
                    LIMIT 1) AS fresh_from,
                   (SELECT m.available_at
                    FROM outbox.message AS m
                    WHERE m.destination = loose.destination AND m.available_at >= loose.scheduled_from
                      AND m.message_group IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                    ORDER BY m.available_at, m.id
                    LIMIT 1) AS scheduled_from,
                   (SELECT coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
                    FROM outbox.message AS m
                    WHERE m.destination = loose.destination
                      AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) >= loose.since_from
                      AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                    ORDER BY 1
                    LIMIT 1) AS since_from,
                   coalesce(of_destination.groups, '{}') AS groups,
                   least(loose.unlisted_from, of_destination.unlisted_from) AS unlisted_from
            FROM loose
            LEFT JOIN of_destination USING (destination)
        )
        SELECT jsonb_object_agg(destination, to_jsonb(tight) - 'destination')
        FROM tight
        WHERE num_nonnulls(fresh_from, scheduled_from, since_from, unlisted_from) > 0 OR groups <> '{}'
    ), '{}');
END
$function$;
COMMENT ON FUNCTION outbox.tighten_bounds IS 'Part of outbox.move_bookmark: each bound raised to the first unfinished message, and removed where there is none.';

CREATE OR REPLACE FUNCTION outbox.list_more_groups(
    bounds jsonb, unread_from bigint, most_ids numeric, most_groups integer, OUT new_bounds jsonb, OUT is_behind boolean
) RETURNS record
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    crowded   record;
    listed_to bigint;
BEGIN
    new_bounds := bounds;
    is_behind := false;
    IF NOT EXISTS (SELECT FROM outbox.unpack_bounds(bounds) AS b WHERE b.unlisted_from IS NOT NULL) THEN
        RETURN;
    END IF;

    new_bounds := outbox.tighten_bounds(bounds, most_groups);
    SELECT counted.destination, counted.unlisted_from INTO crowded
    FROM (
        SELECT b.destination, b.unlisted_from, (SELECT count(*) FROM jsonb_object_keys(b.groups)) AS n_listed,
               most_groups / count(*) OVER () + 1 AS share
        FROM outbox.unpack_bounds(new_bounds) AS b
        WHERE b.groups <> '{}' OR b.unlisted_from IS NOT NULL
    ) AS counted
    WHERE counted.unlisted_from IS NOT NULL AND counted.n_listed < counted.share * 0.75
    ORDER BY counted.n_listed
    LIMIT 1;
    IF FOUND THEN
        listed_to := least(crowded.unlisted_from + most_ids, unread_from);
        is_behind := listed_to < unread_from;
        new_bounds := jsonb_set(new_bounds, ARRAY[crowded.destination, 'unlisted_from'],
                                CASE WHEN is_behind THEN to_jsonb(listed_to) ELSE 'null' END);
        new_bounds := outbox.widen_bounds(new_bounds, crowded.unlisted_from, listed_to, NULL);
    END IF;
END
$function$;
COMMENT ON FUNCTION outbox.list_more_groups IS 'Part of outbox.move_bookmark: for one destination that had too many groups to list and now has room, reads its next unlisted messages.';

CREATE OR REPLACE FUNCTION outbox.move_bookmark() RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET enable_hashjoin = on SET jit = off
SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    most_ids    CONSTANT numeric := 100000;
    most_groups CONSTANT integer := 2000;
    late_below  bigint;
    own_xid     xid8;
    mark        record;
    next_id     bigint;
    bounds      jsonb;
    listed      record;
    still_open  jsonb;
BEGIN
    IF NOT outbox.lock_bookmark() THEN
        RETURN false;
    END IF;
    -- These three must stay in this order.
    late_below := pg_sequence_last_value('outbox.late_below');
    own_xid := pg_current_xact_id();
    mark := outbox.read_bookmark();
    IF late_below IS NULL OR mark.trigger_version IS NULL OR NOT mark.is_valid AND (mark.stored).moved_by IS NOT NULL THEN
        RETURN false;
    END IF;

    SELECT least(min(m.id) + most_ids, late_below) INTO next_id FROM outbox.message AS m WHERE m.id >= mark.unread_from;
    listed := outbox.list_more_groups((mark.stored).bounds, mark.unread_from, most_ids, most_groups);
    bounds := outbox.widen_bounds(listed.new_bounds, mark.unread_from, next_id, mark.late_ids);
    bounds := outbox.tighten_bounds(bounds, most_groups);

    still_open := outbox.list_open_transactions(mark.stored, mark.snapshot, own_xid);
    still_open := outbox.narrow_long_transaction(still_open, next_id);

    DELETE FROM outbox.late_message WHERE ctid = ANY (mark.late_rows);
    DELETE FROM outbox.relay_bookmark AS b WHERE b.moved_by = (mark.stored).moved_by;
    INSERT INTO outbox.relay_bookmark (moved_by, trigger_version, late_below, next_id, open_transactions, bounds)
    VALUES (own_xid, mark.trigger_version, late_below, next_id, still_open, bounds);
    RETURN next_id < late_below OR listed.is_behind;
END
$function$;
COMMENT ON FUNCTION outbox.move_bookmark IS 'Moves the bookmark past up to 100,000 ids. Returns whether it is still behind.';
-- end sql/schema/bookmark_move.sql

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

GRANT SELECT ON SEQUENCE outbox.late_below TO PUBLIC, outbox_producer, outbox_relay, outbox_admin;
GRANT SELECT ON outbox.relay_bookmark, outbox.late_message TO outbox_relay, outbox_admin;
GRANT EXECUTE ON FUNCTION outbox.read_bookmark, outbox.unpack_bounds, outbox.widen_bounds, outbox.bounds, outbox.group_heads
    TO outbox_relay, outbox_admin;
GRANT EXECUTE ON FUNCTION outbox.prepare_bookmark, outbox.move_bookmark TO outbox_relay;

PERFORM set_config('lock_timeout', timeout_before, true), set_config('client_min_messages', messages_before, true);
END
$migration$;
