-- The outbox's four roles, which all databases of a server share. Creating them needs CREATEROLE.
DO $roles$
DECLARE
    missing text;
BEGIN
    FOR missing IN
        SELECT name FROM unnest(ARRAY['outbox_producer', 'outbox_consumer', 'outbox_relay', 'outbox_admin']) AS name
        WHERE to_regrole(name) IS NULL
    LOOP
        BEGIN
            EXECUTE format('CREATE ROLE %I NOLOGIN', missing);
        EXCEPTION
            WHEN duplicate_object OR unique_violation THEN
                NULL; -- Another outbox on this server has just created it.
            WHEN insufficient_privilege THEN
                RAISE insufficient_privilege USING
                    MESSAGE = format('role %s is missing, and %s may not create it', missing, current_user),
                    HINT = E'Ask an administrator to run the output of `outbox migrate -\-print-sql -\-roles`.';
        END;
    END LOOP;
END
$roles$;
