-- Removes the bookmark, and creates its sequence again if that was dropped. It needs the locks of lock.sql.
DO $late_below$
BEGIN
    IF to_regclass('outbox.late_below') IS NULL THEN
        CREATE SEQUENCE outbox.late_below;
        EXECUTE format('ALTER SEQUENCE %s OWNER TO %s', to_regclass('outbox.late_below'),
                       (SELECT relowner::regrole FROM pg_catalog.pg_class WHERE oid = 'outbox.relay_bookmark'::regclass));
    END IF;
    -- After RESTART, a rollback also undoes the setval.
    ALTER SEQUENCE outbox.late_below MINVALUE 0 START 0 RESTART OWNED BY outbox.relay_bookmark.late_below;
    PERFORM setval(to_regclass('outbox.late_below'), 0);
    TRUNCATE outbox.relay_bookmark, outbox.late_message;
    GRANT SELECT ON SEQUENCE outbox.late_below TO PUBLIC, outbox_producer, outbox_relay, outbox_admin;
END
$late_below$;
