-- Makes an empty database look like one that a team has used for years. Run it there as a superuser, before the outbox is installed:
--   psql "$URL" -v ON_ERROR_STOP=1 -f tests/lived_in.sql
--
-- Roles belong to the server, so each login's name starts with the database's. Drop them after the database. Their password is `secret`.
--
--   DATABASE_owner      owns the database and the schema `outbox`. It may create roles, but is no superuser.
--   DATABASE_backup     reads whatever the owner creates, through default privileges
--   DATABASE_app        has outbox_producer and outbox_consumer, and writes the application's tables
--   DATABASE_relay      has outbox_relay
--   DATABASE_operator   has outbox_admin
--
-- The schema `outbox` admits the last three.
DO $lived_in$
DECLARE
    database CONSTANT text := current_database();
    owner    CONSTANT text := database || '_owner';
    backup   CONSTANT text := database || '_backup';
    app      CONSTANT text := database || '_app';
    shared   CONSTANT text[] := '{outbox_producer, outbox_consumer, outbox_relay, outbox_admin}';
    name     text;
    options  text;
BEGIN

FOREACH name IN ARRAY shared LOOP
    BEGIN
        EXECUTE format('CREATE ROLE %I NOLOGIN', name);
    EXCEPTION WHEN duplicate_object OR unique_violation THEN
        NULL; -- Another database on this server has an outbox.
    END;
END LOOP;

FOR name, options IN VALUES
    (owner, 'CREATEROLE'),
    (backup, 'BYPASSRLS'),
    (app, 'IN ROLE outbox_producer, outbox_consumer'),
    (database || '_relay', 'IN ROLE outbox_relay'),
    (database || '_operator', 'IN ROLE outbox_admin')
LOOP
    EXECUTE format('CREATE ROLE %I LOGIN PASSWORD ''secret'' %s', name, options);
    EXECUTE format('GRANT CONNECT ON DATABASE %I TO %I', database, name);
    EXECUTE format('ALTER ROLE %I SET statement_timeout = ''10s''', name);
    EXECUTE format('ALTER ROLE %I SET lock_timeout = ''1s''', name);
    EXECUTE format('ALTER ROLE %I SET idle_in_transaction_session_timeout = ''10s''', name);
END LOOP;
IF current_setting('server_version_num')::integer >= 160000 THEN
    -- As if the owner had created these roles. Before Postgres 16, CREATEROLE is enough to grant them.
    EXECUTE format('GRANT %s TO %I WITH ADMIN TRUE, INHERIT FALSE, SET FALSE', array_to_string(shared, ', '), owner);
END IF;

EXECUTE format('ALTER DATABASE %I OWNER TO %I', database, owner);
EXECUTE format('ALTER DATABASE %I SET default_transaction_isolation = serializable', database);

-- PUBLIC has no rights, now or on later objects.
EXECUTE format('REVOKE ALL ON DATABASE %I FROM PUBLIC', database);
EXECUTE format('ALTER SCHEMA public OWNER TO %I', owner);
REVOKE ALL ON SCHEMA public FROM PUBLIC;
EXECUTE format('GRANT USAGE ON SCHEMA public TO %I', backup);
PERFORM set_config('role', owner, true);
ALTER DEFAULT PRIVILEGES REVOKE ALL ON ROUTINES FROM PUBLIC;
ALTER DEFAULT PRIVILEGES REVOKE ALL ON TYPES FROM PUBLIC;

EXECUTE format('ALTER DEFAULT PRIVILEGES GRANT USAGE ON SCHEMAS TO %I', backup);
EXECUTE format('ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO %I', backup);
EXECUTE format('ALTER DEFAULT PRIVILEGES GRANT SELECT ON SEQUENCES TO %I', backup);

-- The application shares the outbox's schema. Row security shows its tables only to its own login.
CREATE SCHEMA outbox;
EXECUTE format('GRANT USAGE ON SCHEMA outbox TO %I, %I, %I', app, database || '_relay', database || '_operator');
CREATE TABLE outbox.orders (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, customer text NOT NULL);
INSERT INTO outbox.orders (customer) VALUES ('ada'), ('bob');
CREATE VIEW outbox.customers AS SELECT DISTINCT customer FROM outbox.orders;
CREATE FUNCTION outbox.count_orders() RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM outbox.orders';
ALTER TABLE outbox.orders ENABLE ROW LEVEL SECURITY;
EXECUTE format('CREATE POLICY application ON outbox.orders TO %I USING (true)', app);
EXECUTE format('GRANT SELECT, INSERT ON outbox.orders, outbox.customers TO %I', app);
EXECUTE format('GRANT EXECUTE ON FUNCTION outbox.count_orders TO %I', app);

-- An event trigger turns on row security in each new table, and opens it to the trusted roles. To get tables without a policy, empty
-- this list.
CREATE TABLE public.trusted_role AS SELECT unnest(shared) AS role_name;
RESET ROLE;
CREATE FUNCTION public.secure_new_tables() RETURNS event_trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
DECLARE
    trusted CONSTANT text := (SELECT string_agg(quote_ident(role_name), ', ') FROM public.trusted_role);
    created text;
BEGIN
    FOR created IN SELECT object_identity FROM pg_event_trigger_ddl_commands() WHERE command_tag = 'CREATE TABLE' LOOP
        EXECUTE format('ALTER TABLE %s ENABLE ROW LEVEL SECURITY', created);
        IF trusted IS NOT NULL THEN
            EXECUTE format('CREATE POLICY trusted ON %s TO %s USING (true)', created, trusted);
        END IF;
    END LOOP;
END
$function$;
CREATE EVENT TRIGGER secure_new_tables ON ddl_command_end WHEN TAG IN ('CREATE TABLE') EXECUTE FUNCTION public.secure_new_tables();

END
$lived_in$;
