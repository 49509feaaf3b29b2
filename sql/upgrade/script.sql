-- Upgrades the outbox from schema version {from} to {to}, in one statement. It skips migrations that have been applied.
-- Run it as the owner of the schema, in a transaction or not. Producers can keep running, and so can the last release's relays.
DO $upgrade$
DECLARE
    timeout_before CONSTANT text := current_setting('lock_timeout');
    version        integer := 0;
BEGIN

PERFORM pg_advisory_xact_lock(x'006f7574626f7821'::bigint); -- The lock of `outbox migrate`.
IF current_setting('transaction_timeout', true) IS NOT NULL THEN -- Since Postgres 17.
    SET LOCAL transaction_timeout = 0;
END IF;
IF to_regprocedure('outbox.schema_version()') IS NOT NULL THEN
    BEGIN
        version := outbox.schema_version();
    EXCEPTION WHEN SQLSTATE 'OB003' THEN -- The schema was renamed or copied, which the next migration repairs.
        version := outbox.installed_version();
        IF version >= {to} THEN
            RAISE;
        END IF;
    END;
END IF;
IF version < {from} THEN
    RAISE object_not_in_prerequisite_state USING
        MESSAGE = 'this SQL upgrades an outbox of version {from}, but found ' || coalesce('version ' || nullif(version, 0), 'no outbox'),
        HINT = E'`outbox migrate -\-print-sql' || coalesce(E' -\-from ' || nullif(version, 0), '') || '` prints the SQL for this database.';
END IF;

{migrations}
PERFORM set_config('lock_timeout', timeout_before, false);
END
$upgrade$;
