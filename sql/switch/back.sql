-- Removes the trigger of poller.sql or debezium.sql. New rows wait for your old publisher again, and the relay sends what it already has.
-- The steps are in sql/switch/README.md#going-back.
DO $back$
DECLARE
    my_table regclass;
BEGIN

-- Producers lock a table before its partitions. DROP would lock them the other way round, and deadlock.
SET LOCAL lock_timeout = '3s';
FOR my_table IN SELECT tgrelid FROM pg_trigger WHERE tgfoid = 'old_outbox.on_insert'::regproc AND tgparentid = 0 LOOP
    EXECUTE format('LOCK TABLE ONLY %s', my_table);
END LOOP;

-- A producer that inserts straight into a partition needs the table at its commit. Give up before Postgres ends it for a deadlock.
SET LOCAL lock_timeout = '500ms';
DROP FUNCTION old_outbox.on_insert CASCADE;
DROP FUNCTION old_outbox.forward;
DROP SCHEMA old_outbox;
SET LOCAL lock_timeout = '3s';

END
$back$;
