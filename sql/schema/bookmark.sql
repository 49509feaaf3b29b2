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
