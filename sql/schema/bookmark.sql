-- The bookmark tells queries where the unfinished messages are, so that a long transaction elsewhere does not slow them.
--
-- While any snapshot is open, the indexes keep an entry for every message sent since. A query that starts at the beginning of an index
-- has to visit them all. The bookmark holds a lower bound for each index, and relays move it forward as they work.
--
-- On an ordinary day there is none. A relay starts it when plain scans have become slow, and drops it when they are quick again.
-- Meanwhile relays compare it with the table, so a wrong bookmark can only delay a message.
--
-- In every snapshot, each unfinished message is in at least one of these places:
--
--   1. Within the bookmark's bounds.
--   2. At an id that the bookmark has not read yet: next_id or higher.
--   3. In outbox.late_message. Triggers note each message that is inserted or changed with an id below outbox.late_below.
--   4. At an id that a transaction could write without such a note, because it began before late_below was raised. The bookmark lists
--      the transactions that were open. Once one has ended, the ids from its bound on count as unread again.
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
COMMENT ON TABLE outbox.relay_bookmark IS 'Where the unfinished messages are, so that relays skip those already sent. It is empty unless plain scans are slow. Deleting its row is safe.';
COMMENT ON COLUMN outbox.relay_bookmark.moved_by IS 'The transaction that wrote it. Each move inserts a new row, because an open snapshot would make readers visit every updated version.';
COMMENT ON COLUMN outbox.relay_bookmark.moved_at IS 'When it was written; for people.';
COMMENT ON COLUMN outbox.relay_bookmark.trigger_version IS 'The catalog rows of the two triggers that fill outbox.late_message, and the file of that table. If a trigger was disabled or the table truncated since, it differs and the bookmark is ignored.';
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
COMMENT ON COLUMN outbox.late_message.written_by IS 'The transaction that wrote the message.';
COMMENT ON COLUMN outbox.late_message.id IS 'The id of the message.';
COMMENT ON COLUMN outbox.late_message.note_id IS 'Random, so that the rows of a subscriber never collide with those of its publisher.';

-- A sequence, because every transaction sees its new value at once, whatever its isolation level.
CREATE SEQUENCE IF NOT EXISTS outbox.late_below MINVALUE 0 OWNED BY outbox.relay_bookmark.late_below;
COMMENT ON SEQUENCE outbox.late_below IS 'A message that is written with an id below its value gets a row in outbox.late_message. It is 0 while there is no bookmark, and numbers nothing.';
DO $start$ BEGIN PERFORM setval('outbox.late_below', 0); END $start$;

-- dead_entries counts the index entries of finished messages that this session has visited lately. Once Postgres knows that no snapshot
-- needs such entries, it skips them, but still reads their pages until the next vacuum. extra_pages counts those, and each costs about as
-- much as four entries. A scan is allowed four pages to find its start, and one for every ten unfinished messages, so it can be negative.
--
-- Postgres resets these counters only between transactions, so the difference within one is exact.
CREATE OR REPLACE VIEW outbox.bookmark_state AS
SELECT coalesce(pg_sequence_last_value(to_regclass('outbox.late_below')) > 0, false) AS is_in_use,
       coalesce(sum(pg_stat_get_xact_tuples_returned(i) - pg_stat_get_xact_tuples_fetched(i)), 0)::bigint AS dead_entries,
       coalesce(sum(pg_stat_get_xact_blocks_fetched(i) - 4 * pg_stat_get_xact_numscans(i) - pg_stat_get_xact_tuples_fetched(i) / 10), 0)::bigint
           AS extra_pages
FROM unnest(ARRAY[to_regclass('outbox.message_fresh_idx'), to_regclass('outbox.message_scheduled_idx'),
                  to_regclass('outbox.message_group_idx'), to_regclass('outbox.message_age_idx')]) AS i
WHERE outbox.check_schema() IS NULL;
COMMENT ON VIEW outbox.bookmark_state IS 'Whether queries use the bookmark, and how much the recent scans of this session have read in vain.';

CREATE OR REPLACE FUNCTION outbox.note_late_message() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    -- The bounds depend on these columns, and a claim changes none of them.
    IF TG_OP = 'UPDATE'
       AND (NEW.id, NEW.destination, NEW.message_group, NEW.created_at, NEW.available_at, NEW.first_failed_at, NEW.dispatched_at,
            NEW.dead_at, NEW.holds_group)
           IS NOT DISTINCT FROM
           (OLD.id, OLD.destination, OLD.message_group, OLD.created_at, OLD.available_at, OLD.first_failed_at, OLD.dispatched_at,
            OLD.dead_at, OLD.holds_group)
    THEN
        RETURN NULL;
    END IF;
    IF TG_TABLE_SCHEMA <> (parse_ident('outbox.message'))[1] THEN
        EXECUTE format('SELECT %I.check_schema()', TG_TABLE_SCHEMA);
    END IF;
    -- The triggers also fire if they read NULL: the sequence has no value after a restore of the schema alone, and since Postgres 18
    -- a login that may not read it gets no error.
    IF NEW.id < nullif(pg_sequence_last_value('outbox.late_below'), 0) THEN
        INSERT INTO outbox.late_message (written_by, id) VALUES (pg_current_xact_id(), NEW.id);
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.note_late_message IS 'After a message was written behind the bookmark, notes it in outbox.late_message.';

-- AFTER, so that the transaction has its id before it reads late_below. Every enqueue prepares this condition anew, so keep it short.
CREATE OR REPLACE TRIGGER message_inserted_late AFTER INSERT ON outbox.message FOR EACH ROW
    WHEN ((NEW.id < pg_sequence_last_value('outbox.late_below')) IS NOT FALSE)
    EXECUTE FUNCTION outbox.note_late_message();

-- Every claim and mark prepares this condition anew, so the function compares the columns. UPDATE OF would miss the changes that another
-- trigger or pglogical makes.
CREATE OR REPLACE TRIGGER message_updated_late AFTER UPDATE ON outbox.message FOR EACH ROW
    WHEN (NEW.dispatched_at IS NULL AND (NEW.id < pg_sequence_last_value('outbox.late_below')) IS NOT FALSE)
    EXECUTE FUNCTION outbox.note_late_message();

ALTER TABLE outbox.message ENABLE ALWAYS TRIGGER message_inserted_late, ENABLE ALWAYS TRIGGER message_updated_late;
