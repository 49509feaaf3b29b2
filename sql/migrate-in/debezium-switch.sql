-- Step 3 of README.md for Debezium's table: its name becomes that of a view, in one short transaction.
--   psql -1 -v ON_ERROR_STOP=1 -f debezium-switch.sql
-- Producers that write at this moment wait, and then write through the view. If a long transaction holds the table, this
-- gives up after three seconds, so that nobody waits behind it for longer: run it again.

SET LOCAL lock_timeout = '3s';
LOCK TABLE public.outboxevent IN ACCESS EXCLUSIVE MODE;

-- The two that Debezium's documentation has as optional. A column without a default is added without rewriting the table.
ALTER TABLE public.outboxevent ADD COLUMN IF NOT EXISTS "timestamp" timestamptz;
ALTER TABLE public.outboxevent ADD COLUMN IF NOT EXISTS tracingspancontext text;
ALTER TABLE public.outboxevent RENAME TO outboxevent_old;
SELECT migrate_in.reserve_ids('public.outboxevent');

DO $switch$
DECLARE
    old CONSTANT regclass := 'public.outboxevent_old';
BEGIN
    -- Columns of your own: a line for each, as in (m.headers ->> 'version')::text AS version.
    EXECUTE format($view$
        CREATE VIEW public.outboxevent WITH (security_barrier) AS
        SELECT m.message_id::%s AS id,
               (m.headers ->> 'aggregatetype')::%s AS aggregatetype,
               m.message_group::%s AS aggregateid,
               m.message_type::%s AS type,
               m.payload::%s AS payload,
               %s AS "timestamp",
               ('traceparent=' || m.traceparent)::%s AS tracingspancontext
        FROM migrate_in.message AS m
        WHERE m.headers ->> 'aggregatetype' IS NOT NULL
    $view$,
        migrate_in.type_of(old, 'id'), migrate_in.type_of(old, 'aggregatetype'), migrate_in.type_of(old, 'aggregateid'),
        migrate_in.type_of(old, 'type'), migrate_in.payload_type_of(old, 'payload'),
        migrate_in.time_as('m.created_at', migrate_in.type_of(old, 'timestamp')),
        migrate_in.type_of(old, 'tracingspancontext'));
END
$switch$;
COMMENT ON VIEW public.outboxevent IS 'An old outbox: what is inserted here goes to outbox.message. The table is outboxevent_old.';

CREATE TRIGGER outboxevent_insert INSTEAD OF INSERT ON public.outboxevent
    FOR EACH ROW EXECUTE FUNCTION migrate_in.outboxevent_insert();
CREATE TRIGGER outboxevent_update INSTEAD OF UPDATE ON public.outboxevent
    FOR EACH ROW EXECUTE FUNCTION migrate_in.outboxevent_update();
CREATE TRIGGER outboxevent_no_update BEFORE UPDATE ON public.outboxevent -- Also where no row matches.
    FOR EACH STATEMENT EXECUTE FUNCTION migrate_in.outboxevent_update();
CREATE TRIGGER outboxevent_delete INSTEAD OF DELETE ON public.outboxevent
    FOR EACH ROW EXECUTE FUNCTION migrate_in.outboxevent_delete();

SELECT migrate_in.copy_defaults('public.outboxevent_old', 'public.outboxevent');
SELECT migrate_in.copy_rights('public.outboxevent_old', 'public.outboxevent');
