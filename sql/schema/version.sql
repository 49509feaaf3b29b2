-- What every program checks at its start. The version's number is in guard.sql.

CREATE OR REPLACE FUNCTION outbox.schema_version() RETURNS integer
LANGUAGE sql IMMUTABLE
RETURN CASE WHEN outbox.check_schema() IS NULL THEN outbox.installed_version() END;
COMMENT ON FUNCTION outbox.schema_version IS 'Number of the latest migration; every program checks it at its start.';

CREATE OR REPLACE FUNCTION outbox.serves_since() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 25;
COMMENT ON FUNCTION outbox.serves_since IS 'Number of the oldest migration whose programs still work with this outbox, so that functions can be deployed after a migration.';
