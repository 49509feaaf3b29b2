-- The switch-back function and the view for the snake-case shape, as released with schema version 8. Users have these installed: do not update them.

CREATE OR REPLACE FUNCTION migrate_in.return_outbox_messages() RETURNS bigint
LANGUAGE plpgsql
SET TimeZone = 'UTC'
AS $function$
DECLARE
    message    record;
    old        public.outbox_messages;
    written_at timestamptz := '-infinity';
    n_moved    bigint := 0;
BEGIN
    FOR message IN
        SELECT m.*
        FROM outbox.message AS m
        WHERE m.id IN (
            SELECT id FROM outbox.message
            WHERE available_at IS NULL AND dispatched_at IS NULL AND dead_at IS NULL
            UNION ALL
            SELECT id FROM outbox.message
            WHERE available_at IS NOT NULL AND dispatched_at IS NULL AND dead_at IS NULL
        )
          AND NOT outbox.holds_row_id(m.message_id, m.id)
          AND m.destination IN (SELECT r.destination FROM migrate_in.route AS r WHERE r.old_table = 'public.outbox_messages')
        ORDER BY m.id
        FOR UPDATE
    LOOP
        IF message.locked_until > now() THEN
            RAISE EXCEPTION 'not switched back: message % is claimed until %', message.id, message.locked_until
                USING ERRCODE = 'object_in_use', HINT = 'Pause its destination with outbox pause, and wait until then.';
        END IF;
        -- Two of one transaction have one created_at; the old table's order is that of the time.
        written_at := greatest(message.created_at, written_at + interval '1 microsecond');
        old := NULL;
        old.id := migrate_in.returned_id('public.outbox_messages', 'id', message.message_id);
        old.type := message.message_type;
        old.payload := message.payload;
        old.created_at := written_at;
        INSERT INTO public.outbox_messages OVERRIDING SYSTEM VALUE VALUES (old.*);
        DELETE FROM outbox.message AS m WHERE m.id = message.id;
        n_moved := n_moved + 1;
    END LOOP;
    RETURN n_moved;
END
$function$;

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
        AND NOT (decode('0000', 'hex') || substring(uuid_send(m.message_id) FROM 1 FOR 6) = int8send(m.id)
                 AND get_byte(uuid_send(m.message_id), 6) BETWEEN 128 AND 143)
    $condition$;
BEGIN
    EXECUTE format($view$
        CREATE VIEW public.outbox_messages WITH (security_barrier) AS
        SELECT %1$s FROM outbox.message AS m
        WHERE m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL AND %2$s
        UNION ALL
        SELECT %1$s FROM outbox.message AS m
        WHERE m.available_at IS NOT NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL AND %2$s
        UNION ALL
        SELECT %1$s FROM outbox.message AS m
        WHERE m.dead_at IS NOT NULL AND %2$s
    $view$, columns, came_in);
END
$switch$;

CREATE TRIGGER outbox_messages_insert INSTEAD OF INSERT ON public.outbox_messages
    FOR EACH ROW EXECUTE FUNCTION migrate_in.outbox_messages_insert();
