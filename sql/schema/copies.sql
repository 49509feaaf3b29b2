-- An outbox that may hold another one's messages is paused, until an operator has looked at them.
--
--   A clone under another source name   outbox.record_identity pauses it. No inbox would drop its messages as duplicates.
--   Rows restored into a used outbox    They bring a second row of outbox.identity. The destinations may have kept their own targets.
--
-- The trigger notices that row before any restored message can be claimed. A restore may turn triggers off, so each poll checks too.

-- It writes no audit row, because a restore that is still running would reset the audit's ids to below that row's.
CREATE OR REPLACE FUNCTION outbox.pause_copy(reason text) RETURNS void
LANGUAGE sql
AS $function$
    -- It replaces a pause that was copied too, because the end of that one must not send these messages.
    INSERT INTO outbox.destination (name, paused_at, paused_by, pause_reason) VALUES ('*', now(), 'outbox', reason)
    ON CONFLICT (name) DO UPDATE SET paused_at = excluded.paused_at, paused_by = excluded.paused_by, pause_reason = excluded.pause_reason;
$function$;
COMMENT ON FUNCTION outbox.pause_copy IS 'Pauses all destinations of an outbox that may hold another one''s messages.';

CREATE OR REPLACE FUNCTION outbox.pause_if_merged() RETURNS void
LANGUAGE plpgsql
AS $function$
DECLARE
    n_rows  bigint;
    n_known integer;
BEGIN
    SELECT count(*), max(i.n_known) INTO n_rows, n_known FROM outbox.identity AS i;
    IF (n_rows <> n_known) IS NOT TRUE THEN
        RETURN;
    END IF;

    -- Of two sessions, only the first finds a row to change.
    UPDATE outbox.identity AS i SET n_known = n_rows WHERE i.n_known <> n_rows;
    -- A subscription brings the publisher's pauses, and would stop at a row of our own.
    IF FOUND AND n_rows > n_known AND NOT EXISTS (SELECT FROM pg_catalog.pg_subscription_rel WHERE srrelid = 'outbox.identity'::regclass) THEN
        PERFORM outbox.pause_copy('rows of another outbox were restored into this one. Discard its unsent messages, unless they are to go out from here');
    END IF;
END
$function$;
COMMENT ON FUNCTION outbox.pause_if_merged IS 'Pauses the outbox once if outbox.identity has gained a further row.';

CREATE OR REPLACE FUNCTION outbox.note_identity() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    -- A tool that clones a schema must not pause the original. The clone's first poll makes the check.
    IF TG_TABLE_SCHEMA = (parse_ident('outbox.message'))[1] THEN
        PERFORM outbox.pause_if_merged();
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.note_identity IS 'Calls outbox.pause_if_merged for a new row of outbox.identity.';

CREATE OR REPLACE TRIGGER identity_inserted AFTER INSERT ON outbox.identity FOR EACH ROW EXECUTE FUNCTION outbox.note_identity();
ALTER TABLE outbox.identity ENABLE ALWAYS TRIGGER identity_inserted;
