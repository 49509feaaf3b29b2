-- Locks the inbox. A consumer holds it while its handler runs, and may then enqueue, so take this lock before those of lock.sql.
-- Consumers queue behind each try, and catch up between tries. After ten tries it fails with 55P03.
DECLARE
    usual_timeout CONSTANT text := current_setting('lock_timeout');
BEGIN
    SET LOCAL lock_timeout = '3s';
    FOR try IN 1..10 LOOP
        BEGIN
            -- This lock blocks no consumer. Autovacuum gives way to it after deadlock_timeout.
            LOCK TABLE outbox.inbox IN SHARE UPDATE EXCLUSIVE MODE;
            LOCK TABLE outbox.inbox IN ACCESS EXCLUSIVE MODE;
            EXIT;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            IF try = 10 THEN
                RAISE lock_not_available USING MESSAGE = 'another transaction keeps the inbox locked: wait for it to end, then migrate again',
                    HINT = 'outbox status names the oldest open transaction.';
            END IF;
            PERFORM pg_sleep(0.5);
        END;
    END LOOP;
    PERFORM set_config('lock_timeout', usual_timeout, true);
END;
