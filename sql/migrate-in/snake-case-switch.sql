-- Step 3 of README.md for a hand-made table: its name becomes that of a view, in one short transaction.
--   psql -1 -v ON_ERROR_STOP=1 -f snake-case-switch.sql
-- Stop the old relay first. Producers that write at this moment wait, and then write through the view. If a long transaction
-- holds the table, this gives up after three seconds, so that nobody waits behind it for longer: run it again.

SET LOCAL lock_timeout = '3s';
LOCK TABLE public.outbox_messages IN ACCESS EXCLUSIVE MODE;
ALTER TABLE public.outbox_messages RENAME TO outbox_messages_old;
SELECT migrate_in.reserve_ids('public.outbox_messages');

DO $switch$
DECLARE
    old     CONSTANT regclass := 'public.outbox_messages_old';
    columns CONSTANT text := format(
        '%s AS id, m.message_type::%s AS type, m.payload::%s AS payload, %s AS created_at, NULL::%s AS processed_at',
        migrate_in.id_as('public.outbox_messages', old, 'id'), migrate_in.type_of(old, 'type'), migrate_in.payload_type_of(old, 'payload'),
        migrate_in.time_as('m.created_at', migrate_in.type_of(old, 'created_at')), migrate_in.type_of(old, 'processed_at'));
    came_in CONSTANT text := $condition$
        m.destination = ANY (ARRAY(SELECT r.destination FROM migrate_in.route AS r WHERE r.old_table = 'public.outbox_messages'))
    $condition$;
BEGIN
    -- What is not published yet, with an arm for each index of it. What was published is not here: without an index it would
    -- be read with each processed_at IS NULL.
    EXECUTE format($view$
        CREATE VIEW public.outbox_messages WITH (security_barrier) AS
        SELECT %1$s FROM migrate_in.message AS m
        WHERE m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL AND %2$s
        UNION ALL
        SELECT %1$s FROM migrate_in.message AS m
        WHERE m.available_at IS NOT NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL AND %2$s
        UNION ALL
        SELECT %1$s FROM migrate_in.message AS m
        WHERE m.dead_at IS NOT NULL AND %2$s
    $view$, columns, came_in);
END
$switch$;
COMMENT ON VIEW public.outbox_messages IS 'An old outbox: what is inserted here goes to outbox.message. The table is outbox_messages_old.';

CREATE TRIGGER outbox_messages_insert INSTEAD OF INSERT ON public.outbox_messages
    FOR EACH ROW EXECUTE FUNCTION migrate_in.outbox_messages_insert();
CREATE TRIGGER outbox_messages_update INSTEAD OF UPDATE ON public.outbox_messages
    FOR EACH ROW EXECUTE FUNCTION migrate_in.outbox_messages_update();
CREATE TRIGGER outbox_messages_no_update BEFORE UPDATE ON public.outbox_messages -- Also where no row matches.
    FOR EACH STATEMENT EXECUTE FUNCTION migrate_in.outbox_messages_update();
CREATE TRIGGER outbox_messages_delete INSTEAD OF DELETE ON public.outbox_messages
    FOR EACH ROW EXECUTE FUNCTION migrate_in.outbox_messages_delete();

SELECT migrate_in.copy_defaults('public.outbox_messages_old', 'public.outbox_messages');
SELECT migrate_in.copy_rights('public.outbox_messages_old', 'public.outbox_messages');
