-- Step 3 of README.md for a table as EF Core makes it: its name becomes that of a view, in one short transaction.
--   psql -1 -v ON_ERROR_STOP=1 -f ef-core-switch.sql
-- Stop the old relay first. Producers that write at this moment wait, and then write through the view. If a long transaction
-- holds the table, this gives up after three seconds, so that nobody waits behind it for longer: run it again.

SET LOCAL lock_timeout = '3s';
LOCK TABLE public."OutboxMessages" IN ACCESS EXCLUSIVE MODE;
ALTER TABLE public."OutboxMessages" RENAME TO "OutboxMessages_old";
SELECT migrate_in.reserve_ids('public."OutboxMessages"');

DO $switch$
DECLARE
    old     CONSTANT regclass := 'public."OutboxMessages_old"';
    columns CONSTANT text := format(
        '%s AS "Id", m.message_type::%s AS "Type", m.payload::%s AS "Payload", %s AS "CreatedAt", NULL::%s AS "ProcessedAt"',
        migrate_in.id_as('public."OutboxMessages"', old, 'Id'), migrate_in.type_of(old, 'Type'), migrate_in.payload_type_of(old, 'Payload'),
        migrate_in.time_as('m.created_at', migrate_in.type_of(old, 'CreatedAt')), migrate_in.type_of(old, 'ProcessedAt'));
    came_in CONSTANT text := $condition$
        m.destination = ANY (ARRAY(SELECT r.destination FROM migrate_in.route AS r WHERE r.old_table = 'public."OutboxMessages"'))
    $condition$;
BEGIN
    -- What is not published yet, with an arm for each index of it. What was published is not here: without an index it would
    -- be read with each "ProcessedAt" IS NULL.
    EXECUTE format($view$
        CREATE VIEW public."OutboxMessages" WITH (security_barrier) AS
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
COMMENT ON VIEW public."OutboxMessages" IS 'An old outbox: what is inserted here goes to outbox.message. The table is OutboxMessages_old.';

CREATE TRIGGER outboxmessages_insert INSTEAD OF INSERT ON public."OutboxMessages"
    FOR EACH ROW EXECUTE FUNCTION migrate_in.outboxmessages_insert();
CREATE TRIGGER outboxmessages_update INSTEAD OF UPDATE ON public."OutboxMessages"
    FOR EACH ROW EXECUTE FUNCTION migrate_in.outboxmessages_update();
CREATE TRIGGER outboxmessages_no_update BEFORE UPDATE ON public."OutboxMessages" -- Also where no row matches.
    FOR EACH STATEMENT EXECUTE FUNCTION migrate_in.outboxmessages_update();
CREATE TRIGGER outboxmessages_delete INSTEAD OF DELETE ON public."OutboxMessages"
    FOR EACH ROW EXECUTE FUNCTION migrate_in.outboxmessages_delete();

SELECT migrate_in.copy_defaults('public."OutboxMessages_old"', 'public."OutboxMessages"');
SELECT migrate_in.copy_rights('public."OutboxMessages_old"', 'public."OutboxMessages"');
