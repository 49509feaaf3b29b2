-- Builds the index of migration 25 without blocking producers. The query returns the statements, which run outside a transaction.
-- The index starts empty, but its build reads the whole table. An interrupted build leaves an invalid index, which is built again.
-- A small table is left to the migration.
SELECT unnest(ARRAY[
    $column$
-- begin sql/upgrade/lock.sql
-- Takes a migration's locks at the start of its transaction. Producers queue behind a lock that is waiting, so each try is short,
-- and they catch up between tries. After ten tries it fails with 55P03.
DO $lock$
BEGIN
    -- A tool may have enqueued earlier in this transaction, and Postgres alters no table whose triggers are still to fire.
    IF EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = 'outbox.message'::regclass AND tgname = 'message_committed' AND tgdeferrable) THEN
        SET CONSTRAINTS outbox.message_committed IMMEDIATE;
        SET CONSTRAINTS outbox.message_committed DEFERRED;
    END IF;
    FOR try IN 1..10 LOOP
        BEGIN
            -- This lock blocks no producer. Autovacuum gives way to it after deadlock_timeout.
            SET LOCAL lock_timeout = '3s';
            LOCK TABLE outbox.message, outbox.destination, outbox.audit IN SHARE UPDATE EXCLUSIVE MODE;
            SET LOCAL lock_timeout = '500ms';
            LOCK TABLE outbox.message IN ACCESS EXCLUSIVE MODE;
            SET LOCAL lock_timeout = '30ms';
            LOCK TABLE outbox.destination, outbox.audit, outbox.dead_letter IN ACCESS EXCLUSIVE MODE;
            RETURN;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            PERFORM pg_sleep(0.5);
        END;
    END LOOP;
    RAISE lock_not_available USING MESSAGE = 'another transaction keeps the outbox locked: wait for it to end, then migrate again',
        HINT = 'outbox status names the oldest open transaction.';
END
$lock$;
-- end sql/upgrade/lock.sql
    ALTER TABLE outbox.message ADD COLUMN IF NOT EXISTS enqueued_as bigint;
    -- obstacles.sql recognises the column by this comment.
    COMMENT ON COLUMN outbox.message.enqueued_as IS 'The id that the enqueue returned, if the commit drew a new one. Otherwise NULL.';
    $column$,
    'DROP INDEX CONCURRENTLY IF EXISTS outbox.message_enqueued_as_new',
    'CREATE INDEX CONCURRENTLY message_enqueued_as_new ON outbox.message (enqueued_as) WHERE enqueued_as IS NOT NULL'
]) AS statement
WHERE outbox.installed_version() = 24
  AND pg_relation_size('outbox.message') > 4 * 1024 * 1024
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_index WHERE indexrelid = to_regclass('outbox.message_enqueued_as_new') AND indisvalid)
\gexec
