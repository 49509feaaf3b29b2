-- Whose outbox this is, and where in S3 its data went. shared/outbox-store/src/identity.rs decides what is recorded here.
--
-- An install writes no row, so an unused template passes nothing on. The keys are random, so rows from a data-only restore or a
-- subscription never conflict. Programs read through views, because row security must not hide a row from them.

CREATE TABLE IF NOT EXISTS outbox.identity (
    id            uuid NOT NULL,
    first_used_at timestamptz NOT NULL DEFAULT now(),
    source        bytea,
    server        text NOT NULL,
    server_since  timestamptz NOT NULL DEFAULT pg_postmaster_start_time(),
    database_oid  oid NOT NULL,
    schema_name   bytea NOT NULL,
    table_oid     oid NOT NULL,
    created_ms    bigint,
    names         jsonb NOT NULL,
    unsure_ids    uuid[] NOT NULL,
    purge         jsonb,
    n_known       integer NOT NULL DEFAULT 1,
    PRIMARY KEY (id)
);
COMMENT ON TABLE outbox.identity IS 'Whose outbox this is. It gets its row at the first use. Keep it in dumps and publications.';
COMMENT ON COLUMN outbox.identity.id IS 'Marks the objects in S3 that belong to this outbox. A copy gets a new one.';
COMMENT ON COLUMN outbox.identity.first_used_at IS 'When the row was written. If a restore adds a second row, the older one counts.';
COMMENT ON COLUMN outbox.identity.source IS 'The source that it serves, or NULL. It is stored as bytes, so that replacing a name in a dump leaves it alone.';
COMMENT ON COLUMN outbox.identity.server IS 'The server''s own address when it was last used.';
COMMENT ON COLUMN outbox.identity.server_since IS 'When that server had started. It identifies a server that has several addresses.';
COMMENT ON COLUMN outbox.identity.database_oid IS 'Its database when it was last used.';
COMMENT ON COLUMN outbox.identity.schema_name IS 'Its schema when it was last used, as bytes.';
COMMENT ON COLUMN outbox.identity.table_oid IS 'This table when it was last used.';
COMMENT ON COLUMN outbox.identity.created_ms IS 'Its first sign of use, in milliseconds since 1970. NULL if it was purged before it got an id.';
COMMENT ON COLUMN outbox.identity.names IS 'Each source name that it has had, and since when.';
COMMENT ON COLUMN outbox.identity.unsure_ids IS 'Earlier ids. Each is either its own or that of an outbox that it was copied from.';
COMMENT ON COLUMN outbox.identity.purge IS 'The settings of the deployed purge. They name the id, so a copy does not follow them.';
COMMENT ON COLUMN outbox.identity.n_known IS 'How many rows this table had when it was last checked. A further one pauses the outbox.';

CREATE TABLE IF NOT EXISTS outbox.place (
    id      uuid NOT NULL DEFAULT gen_random_uuid(),
    kind    text NOT NULL,
    address text NOT NULL,
    is_own  boolean NOT NULL DEFAULT true,
    stamp   text,
    PRIMARY KEY (id)
);
COMMENT ON TABLE outbox.place IS 'Every place in S3 that this outbox has used. Delete a row only when its place is gone for good.';
COMMENT ON COLUMN outbox.place.id IS 'A random key. A place may have several rows.';
COMMENT ON COLUMN outbox.place.kind IS 'What is there: archive or bodies.';
COMMENT ON COLUMN outbox.place.address IS 'The bucket and the prefix, with the source''s folder.';
COMMENT ON COLUMN outbox.place.is_own IS 'False if the place may belong to an outbox that this one was copied from.';
COMMENT ON COLUMN outbox.place.stamp IS 'The running server, database and table in which a relay or purge last confirmed the place. A copy never matches it.';

-- A view finds its functions by oid. Calling schema_version by name is slow in a new session among many schemas.
CREATE OR REPLACE VIEW outbox.identity_state AS
SELECT i.id, i.first_used_at, i.source, i.server, i.server_since, i.database_oid, i.schema_name, i.table_oid, pg_is_in_recovery() AS is_standby,
       inet_server_addr() AS live_address, current_setting('port') AS live_port, pg_postmaster_start_time() AS live_since,
       d.oid AS live_database_oid, 'outbox.identity'::regclass::oid AS live_table_oid, outbox.schema_version() AS version, i.n_known
FROM pg_catalog.pg_database AS d
LEFT JOIN outbox.identity AS i ON true
WHERE d.datname = current_database();
COMMENT ON VIEW outbox.identity_state IS 'Where the outbox was last used, where it is now, and its version.';

-- A copy from a snapshot has the original's oids, and may have its address. Only the start of its server differs, so the stamp has that.
-- A restart therefore looks like a copy, until the relay and the purge confirm their places again.
CREATE OR REPLACE VIEW outbox.identity_history AS
SELECT i.id, i.created_ms, i.names, i.unsure_ids, i.purge,
       ARRAY(SELECT DISTINCT p.address FROM outbox.place AS p WHERE p.kind = 'archive' AND p.is_own) AS archives,
       ARRAY(SELECT DISTINCT p.address FROM outbox.place AS p WHERE p.kind = 'bodies' AND p.is_own) AS bodies,
       ARRAY(SELECT DISTINCT p.address FROM outbox.place AS p WHERE p.kind = 'archive' AND NOT p.is_own) AS unsure_archives,
       ARRAY(SELECT DISTINCT p.address FROM outbox.place AS p WHERE p.kind = 'bodies' AND NOT p.is_own) AS unsure_bodies,
       EXISTS (SELECT FROM outbox.run AS r WHERE r.function = 'purge') AS was_purged,
       least(now(), (SELECT m.created_at FROM outbox.message AS m ORDER BY m.id LIMIT 1),
             (SELECT r.started_at FROM outbox.run AS r ORDER BY r.id LIMIT 1)) AS first_sign_at,
       live.stamp,
       ARRAY(SELECT DISTINCT p.address FROM outbox.place AS p WHERE p.kind = 'archive' AND p.is_own AND p.stamp = live.stamp) AS confirmed_archives,
       ARRAY(SELECT DISTINCT p.address FROM outbox.place AS p WHERE p.kind = 'bodies' AND p.is_own AND p.stamp = live.stamp) AS confirmed_bodies
FROM (
    SELECT concat_ws('/', extract(epoch FROM pg_postmaster_start_time()), d.oid, 'outbox.place'::regclass::oid) AS stamp
    FROM pg_catalog.pg_database AS d
    WHERE d.datname = current_database()
) AS live
LEFT JOIN outbox.identity AS i ON true
ORDER BY i.first_used_at
LIMIT 1;
COMMENT ON VIEW outbox.identity_history IS 'The names, ids and places in S3 that the outbox has had.';

CREATE OR REPLACE FUNCTION outbox.record_identity(
    old_id uuid, old_source bytea, id uuid, source bytea, server text, database_oid oid, schema_name bytea, table_oid oid,
    created_ms bigint, names jsonb, unsure_ids uuid[], disowned text[], unsure text[]
) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
#variable_conflict use_variable
DECLARE
    recorded record;
BEGIN
    LOCK TABLE outbox.identity IN SHARE ROW EXCLUSIVE MODE;
    SELECT i.id, i.source INTO recorded FROM outbox.identity AS i ORDER BY i.first_used_at LIMIT 1;
    IF (recorded.id, recorded.source, 'outbox.identity'::regclass::oid) IS DISTINCT FROM (old_id, old_source, table_oid) THEN
        RETURN false;
    END IF;

    IF old_id IS NULL THEN
        INSERT INTO outbox.identity (id, source, server, database_oid, schema_name, table_oid, created_ms, names, unsure_ids)
        VALUES (id, source, server, database_oid, schema_name, table_oid, created_ms, names, unsure_ids);
    ELSE
        UPDATE outbox.identity AS i
        SET id = id, source = source, server = server, database_oid = database_oid, schema_name = schema_name, table_oid = table_oid,
            server_since = DEFAULT, created_ms = created_ms, names = names, unsure_ids = unsure_ids
        WHERE i.id = old_id;
    END IF;

    IF id <> old_id THEN
        UPDATE outbox.replay AS r SET is_cancelled = true, ended_at = now() WHERE r.ended_at IS NULL;
        -- A copy that keeps its name may be a restore. Each search for an unsent message has its own index.
        IF coalesce(source, 'default') <> coalesce(old_source, 'default') AND (
            EXISTS (SELECT FROM outbox.message AS m
                    WHERE m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL)
            OR EXISTS (SELECT FROM outbox.message AS m
                       WHERE (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL)
            OR EXISTS (SELECT FROM outbox.message AS m WHERE m.dead_at IS NOT NULL)
        ) THEN
            PERFORM outbox.pause_copy(format('a clone of %s, with its unsent messages. Discard them, unless they are to go out under the new name',
                                             coalesce(encode(old_source, 'escape'), 'another outbox')));
        END IF;
    END IF;
    IF disowned <> '{}' THEN
        DELETE FROM outbox.place AS p WHERE p.address = ANY (disowned) AND p.address <> ALL (unsure);
        UPDATE outbox.place AS p SET is_own = false WHERE p.address = ANY (disowned);
        -- A copy's destinations and purge history must not name the original's places either.
        UPDATE outbox.destination AS d SET claim_check = NULL WHERE d.claim_check = ANY (disowned);
        UPDATE outbox.run AS r SET report = r.report - 'archive' WHERE r.function = 'purge' AND r.report ->> 'archive' = ANY (disowned);
    END IF;
    RETURN true;
END
$function$;
COMMENT ON FUNCTION outbox.record_identity IS 'Records a first use, a move, a new name or a copy. Returns false if the identity has changed since the caller read it.';

CREATE OR REPLACE FUNCTION outbox.record_place(kind text, address text) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    UPDATE outbox.place AS p SET stamp = live.stamp
    FROM outbox.identity_history AS live
    WHERE p.kind = record_place.kind AND p.address = record_place.address AND p.is_own AND p.stamp IS DISTINCT FROM live.stamp;

    INSERT INTO outbox.place (kind, address, stamp)
    SELECT record_place.kind, record_place.address, live.stamp
    FROM outbox.identity_history AS live
    WHERE NOT EXISTS (SELECT FROM outbox.place AS p WHERE p.kind = record_place.kind AND p.address = record_place.address AND p.is_own)
$function$;
COMMENT ON FUNCTION outbox.record_place IS 'Records an archive or a place for large bodies, and confirms that this database uses it.';

CREATE OR REPLACE FUNCTION outbox.record_purge(settings jsonb) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    UPDATE outbox.identity SET purge = settings WHERE purge IS DISTINCT FROM settings
$function$;
COMMENT ON FUNCTION outbox.record_purge IS 'Records the settings of the deployed purge.';

-- A restore or a subscription may copy the runs and destinations without outbox.place. An erasure would then miss S3, and report success.
-- It confirms nothing, because the rows may be another outbox's. It takes the schema from its table, so it also works in a schema that was
-- renamed or copied.
CREATE OR REPLACE FUNCTION outbox.note_place() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
DECLARE
    address text;
BEGIN
    IF TG_ARGV[0] = 'archive' THEN
        address := NEW.report ->> 'archive';
    ELSE
        address := nullif(NEW.claim_check, OLD.claim_check);
    END IF;
    IF address IS NOT NULL THEN
        EXECUTE format('INSERT INTO %1$I.place (kind, address) SELECT $1, $2 '
                       || 'WHERE NOT EXISTS (SELECT FROM %1$I.place WHERE kind = $1 AND address = $2 AND is_own)', TG_TABLE_SCHEMA)
        USING TG_ARGV[0], address;
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.note_place IS 'Keeps the place in S3 that a run or a destination names, also if that row was copied from another database.';

CREATE OR REPLACE TRIGGER run_names_place AFTER INSERT ON outbox.run
    FOR EACH ROW WHEN (NEW.function = 'purge') EXECUTE FUNCTION outbox.note_place('archive');
CREATE OR REPLACE TRIGGER destination_names_place AFTER INSERT OR UPDATE OF claim_check ON outbox.destination
    FOR EACH ROW WHEN (NEW.claim_check IS NOT NULL) EXECUTE FUNCTION outbox.note_place('bodies');
ALTER TABLE outbox.run ENABLE ALWAYS TRIGGER run_names_place;
ALTER TABLE outbox.destination ENABLE ALWAYS TRIGGER destination_names_place;
