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
