-- A group is sent in the order of its commits.
--
-- The relay sends a group in order of id, and an id is drawn at the INSERT. So a transaction is *overtaken* if another one commits a
-- higher id in the same group first. It then draws new ids for its messages of that group, during its COMMIT. It still holds its own
-- locks then, and takes no other. So of two transactions that change the same row, the second always sees the first one's messages.
--
-- A replay goes by id too, so the check must also notice a message that has been sent meanwhile, or that the snapshot hides. No query of
-- message_group_idx returns such a row. But Postgres keeps its index entry while this older transaction is open, and counts each entry
-- that a search passes. The count includes uncommitted and cancelled rows, so a group can move without need. It is then still in the
-- order of the commits that were checked.
--
-- outbox.order_message marks the rows to check, with enqueued_by. It marks none under SERIALIZABLE, where the check's reads would make
-- many more transactions fail with 40001.

CREATE OR REPLACE FUNCTION outbox.has_just_drawn(id bigint) RETURNS boolean
LANGUAGE plpgsql
AS $function$
BEGIN
    RETURN id = currval('outbox.message_id_seq');
EXCEPTION WHEN object_not_in_prerequisite_state THEN -- The session has drawn no id.
    RETURN false;
END
$function$;
COMMENT ON FUNCTION outbox.has_just_drawn IS 'Part of outbox.order_message: whether this is the latest id that the session has drawn.';

-- Searches count too. So a search that wasn't counted, because track_counts is off or it used another index, never looks like one that
-- passed nothing. Postgres inlines this function.
CREATE OR REPLACE FUNCTION outbox.group_index_steps() RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT pg_stat_get_xact_numscans('outbox.message_group_idx'::regclass) + pg_stat_get_xact_tuples_returned('outbox.message_group_idx'::regclass)
$function$;
COMMENT ON FUNCTION outbox.group_index_steps IS 'Part of outbox.move_if_overtaken: a counter of this session''s searches in message_group_idx, plus the entries that they read.';

-- Each row looks only at the next one of its group, so a large transaction costs the same for each message. The settings leave the planner
-- no other way, even if the statistics say that the table is empty.
CREATE OR REPLACE FUNCTION outbox.move_if_overtaken() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_sort = off SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    few_ids  CONSTANT integer := 32;
    n_later  CONSTANT bigint := pg_sequence_last_value('outbox.message_id_seq') - NEW.id;
    n_steps  bigint;
    next_id  bigint;
    next_by  bigint;
    setting  text;
    first_id bigint;
    own_id   bigint;
BEGIN
    -- outbox.order_message has checked the schema for this row.
    IF n_later = 0 THEN -- Nobody has enqueued since.
        RETURN NULL;
    ELSIF n_later > few_ids THEN
        -- The search for a row that this transaction has moved, cancelled or finished would pass the old index entries of all the others
        -- like it. This lookup prevents that, once an earlier search has passed any entry. The cast is cheaper than TG_RELID, because
        -- Postgres evaluates it only once.
        IF current_setting('outbox_locks.first_id_' || 'outbox.message'::regclass::oid::text, true) <> '' THEN
            IF (SELECT m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group) FROM outbox.message AS m WHERE m.id = NEW.id) IS NOT TRUE THEN
                RETURN NULL;
            END IF;
        END IF;
    END IF;

    n_steps := outbox.group_index_steps();
    -- An equality on the group would let the planner walk the primary key.
    SELECT m.id, m.enqueued_by INTO next_id, next_by
    FROM outbox.message AS m
    WHERE m.destination = NEW.destination AND (m.message_group, m.id) > (NEW.message_group, NEW.id) AND m.message_group <= NEW.message_group
      AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
    ORDER BY m.message_group, m.id
    LIMIT 1;
    IF NOT FOUND AND outbox.group_index_steps() = n_steps + 1 THEN -- The search passed no entry.
        RETURN NULL;
    END IF;

    -- The triggers fire in order of id, so this setting is a lower bound of the rows that may have to move.
    setting := 'outbox_locks.first_id_' || 'outbox.message'::regclass::oid::text;
    first_id := set_config(setting, least(NEW.id, nullif(current_setting(setting, true), '')::bigint)::text, true);
    IF next_by = NEW.enqueued_by AND outbox.group_index_steps() = n_steps + 2 THEN -- The next entry is our own, and its trigger is still to come.
        RETURN NULL;
    ELSIF (SELECT m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group) FROM outbox.message AS m WHERE m.id = NEW.id) IS NOT TRUE THEN
        RETURN NULL; -- It has moved already, or was cancelled or finished.
    ELSIF (next_id IS NULL OR next_by = NEW.enqueued_by) AND coalesce(next_id - NEW.id, n_later) <= few_ids
          AND current_setting('transaction_isolation') LIKE 'read %'
    THEN
        -- The search passed a hidden entry. Among so few ids, the primary key can show whether it belongs to a committed message.
        PERFORM FROM (
            SELECT m.destination, m.message_group
            FROM outbox.message AS m
            WHERE m.id > NEW.id AND m.id <= coalesce(next_id - 1, NEW.id + n_later)
            OFFSET 0
        ) AS skipped
        WHERE skipped.destination = NEW.destination AND skipped.message_group = NEW.message_group;
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
    END IF;

    IF EXISTS (
        -- No message may pass a later one of its own transaction that has no mark, such as one with a given id. A visible row whose
        -- transaction is in progress is our own. xmin has only 32 bits, so its full number is counted from this transaction's.
        SELECT FROM (
            SELECT m.enqueued_by, age(m.xmin) AS age
            FROM outbox.message AS m
            WHERE m.destination = NEW.destination AND (m.message_group, m.id) > (NEW.message_group, NEW.id) AND m.message_group <= NEW.message_group
              AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
            ORDER BY m.message_group, m.id
            OFFSET 0
        ) AS later
        WHERE CASE WHEN later.enqueued_by IS NULL AND later.age <= 0
                   THEN pg_xact_status((NEW.enqueued_by - later.age)::text::xid8) = 'in progress' END
    ) THEN
        RETURN NULL;
    END IF;

    FOR own_id IN
        SELECT m.id
        FROM outbox.message AS m
        WHERE m.destination = NEW.destination AND (m.message_group, m.id) >= (NEW.message_group, first_id) AND m.message_group <= NEW.message_group
          AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group) AND m.enqueued_by = NEW.enqueued_by
        ORDER BY m.message_group, m.id
    LOOP
        UPDATE outbox.message AS m SET id = DEFAULT, enqueued_as = coalesce(m.enqueued_as, m.id) WHERE m.id = own_id;
    END LOOP;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.move_if_overtaken IS 'At COMMIT, gives this transaction''s messages of a group new ids, if another transaction may have committed a higher one there.';

DROP TRIGGER IF EXISTS message_committed ON outbox.message;
CREATE CONSTRAINT TRIGGER message_committed AFTER INSERT ON outbox.message DEFERRABLE INITIALLY DEFERRED FOR EACH ROW
    WHEN (NEW.enqueued_by IS NOT NULL)
    EXECUTE FUNCTION outbox.move_if_overtaken();
ALTER TABLE outbox.message ENABLE ALWAYS TRIGGER message_committed;
