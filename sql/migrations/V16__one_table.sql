-- Upgrades the outbox from schema version 15 to 16: payloads come back into outbox.message. Run it as the owner of the schema.
-- Producers and relays keep running.
--
-- Outside a transaction it commits after each batch, and continues where it was if you run it again. Inside a transaction, relays skip
-- the messages that it has moved until the commit. Until its last step the database is a valid outbox of version 15.
DO $migration$
<<migration>>
DECLARE
    timeout_before  CONSTANT text := current_setting('lock_timeout');
    messages_before CONSTANT text := current_setting('client_min_messages');
    migrate_lock    CONSTANT bigint := x'006f7574626f7821'::bigint;
    blocks_others   CONSTANT text := 'another session waits for a message that this transaction has moved: migrate outside a transaction';
    lowest_id       CONSTANT bigint := -9223372036854775808;
    highest_id      CONSTANT bigint := 9223372036854775807;
    may_commit      boolean;
    atomic_error    text;
    is_subscriber   boolean;
    is_filtered     boolean;
    served_since    integer;
    obstacle        text;
    locked          bigint[];
    n_moved         bigint;
    from_id         bigint;
    batch           bigint[];
    is_last_batch   boolean;
    has_skipped     boolean;
    n_passes        integer;
    statement       text;
    statements      text[];
BEGIN

PERFORM pg_advisory_xact_lock(migrate_lock);
IF to_regprocedure('outbox.schema_version()') IS NULL THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'this SQL upgrades an outbox of version 15, but found no outbox',
        HINT = '`outbox migrate --print-sql` prints the SQL for this database.';
ELSIF outbox.schema_version() >= 16 THEN
    EXIT migration;
ELSIF outbox.schema_version() < 15 THEN
    RAISE object_not_in_prerequisite_state USING
        MESSAGE = format('this SQL upgrades an outbox of version 15, but found version %s', outbox.schema_version()),
        HINT = format('`outbox migrate --print-sql --from %s` prints the SQL for this database.', outbox.schema_version());
ELSIF (SELECT relkind FROM pg_catalog.pg_class WHERE oid = to_regclass('outbox.payload')) IS DISTINCT FROM 'r' THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'the outbox has version 15, but no table outbox.payload',
        HINT = 'If you restored a dump of version 15, restore all of it into an empty database, and migrate that.';
END IF;

-- Views of the payload table are kept. Any other object of a user would be lost, or would stop the last step.
SELECT string_agg(DISTINCT pg_describe_object(classid, objid, objsubid), ', ') INTO obstacle
FROM (
    SELECT d.classid, d.objid, 0 AS objsubid
    FROM pg_catalog.pg_depend AS d
    WHERE d.deptype = 'n'
      AND (d.refclassid, d.refobjid) IN (('pg_class'::regclass, 'outbox.payload'::regclass), ('pg_proc'::regclass, to_regproc('outbox.row_id_in')))
    EXCEPT
    SELECT d.classid, d.objid, 0 FROM pg_catalog.pg_depend AS d WHERE d.deptype = 'a' AND d.refobjid = 'outbox.payload'::regclass
    EXCEPT
    SELECT r.tableoid, r.oid, 0
    FROM pg_catalog.pg_rewrite AS r
    JOIN pg_catalog.pg_class AS v ON v.oid = r.ev_class AND v.relkind = 'v'
    JOIN pg_catalog.pg_depend AS d ON d.objid = r.oid AND d.refobjid = 'outbox.payload'::regclass
    UNION
    SELECT t.tableoid, t.oid, 0 FROM pg_catalog.pg_trigger AS t WHERE t.tgrelid = 'outbox.payload'::regclass AND NOT t.tgisinternal
    UNION
    SELECT 'pg_class'::regclass, a.attrelid, a.attnum
    FROM pg_catalog.pg_attribute AS a WHERE a.attrelid = 'outbox.payload'::regclass AND a.attnum > 2 AND NOT a.attisdropped
) AS dependent;
IF obstacle IS NOT NULL THEN
    RAISE dependent_objects_still_exist USING MESSAGE = 'these objects depend on what this upgrade removes: ' || obstacle,
        HINT = 'Drop them, migrate again, and recreate them on outbox.message.';
END IF;

-- Postgres has no function that says whether COMMIT is allowed here. Both COMMITs fail, and their messages differ only if it is.
BEGIN
    EXECUTE 'DO $$ BEGIN COMMIT; END $$';
EXCEPTION WHEN invalid_transaction_termination THEN
    atomic_error := SQLERRM;
END;
BEGIN
    COMMIT;
EXCEPTION WHEN invalid_transaction_termination THEN
    may_commit := SQLERRM <> atomic_error;
END;

-- A subscription stops if its publisher writes to a table that has become a view here. So a subscriber only gets the new column.
is_subscriber := EXISTS (SELECT FROM pg_catalog.pg_subscription_rel WHERE srrelid = 'outbox.payload'::regclass);
is_filtered := row_security_active('outbox.message') OR row_security_active('outbox.payload');
served_since := outbox.serves_since();

IF NOT is_subscriber THEN
    -- This function also updates the views that sql/migrate-in installed at version 8. Its other obstacles no longer matter.
    IF to_regprocedure('outbox.finish_upgrade(boolean)') IS NOT NULL THEN
        FOR obstacle IN SELECT reason FROM outbox.finish_upgrade() AS reason WHERE starts_with(reason, 'could not update') LOOP
            RAISE object_not_in_prerequisite_state USING MESSAGE = obstacle,
                HINT = 'Migrate again, as a role that also owns that object.';
        END LOOP;
        -- A later call would make producers store payloads apart again.
        CREATE OR REPLACE FUNCTION outbox.finish_upgrade(force boolean DEFAULT false) RETURNS SETOF text
        LANGUAGE sql AS $$ SELECT 'the upgrade to version 16 has begun: run it again' $$;
    END IF;
    -- Below 12, the trigger of version 15 keeps new payloads in their rows. 11 still locks out the programs of version 8.
    EXECUTE format('CREATE OR REPLACE FUNCTION %s() RETURNS integer LANGUAGE sql IMMUTABLE RETURN %s',
                   'outbox.serves_since', least(served_since, 11));
END IF;

-- ---------------------------------------------------------------------------------------------------------
-- Moving the payloads

-- Each round moves payloads and then locks the messages. The first lock waits for every producer that may still store a payload apart,
-- so the second round finds all that are left. In a transaction that lock stays, and the second round has little to do.
FOR round IN 1..2 LOOP
    from_id := lowest_id;
    is_last_batch := is_subscriber;
    has_skipped := false;
    n_passes := 1;
    LOOP
        IF pg_relation_size('outbox.payload') = 0 THEN
            is_last_batch := true;
        ELSIF is_filtered THEN
            RAISE insufficient_privilege USING MESSAGE = format('row security may hide payloads from %s, so none was moved', current_user),
                HINT = 'Migrate as a role with BYPASSRLS, or set NO FORCE ROW LEVEL SECURITY on outbox.message and outbox.payload meanwhile.';
        ELSIF NOT may_commit AND current_setting('transaction_isolation') NOT IN ('read committed', 'read uncommitted') THEN
            RAISE invalid_transaction_state USING MESSAGE = 'this transaction cannot see payloads that are enqueued while it runs',
                HINT = 'Run the migration outside a transaction, or with isolation level READ COMMITTED.';
        END IF;
        IF may_commit THEN
            COMMIT;
            SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
            PERFORM pg_advisory_xact_lock(migrate_lock);
            IF (SELECT relkind FROM pg_catalog.pg_class WHERE oid = to_regclass('outbox.payload')) = 'v' THEN
                EXIT migration; -- Another session has finished this migration.
            END IF;
        END IF;
        IF current_setting('transaction_timeout', true) IS NOT NULL THEN -- Since Postgres 17.
            SET LOCAL transaction_timeout = 0;
        END IF;

        IF is_last_batch THEN
            EXIT WHEN round = 1 OR NOT has_skipped;
            IF n_passes = 20 THEN
                RAISE lock_not_available USING MESSAGE = 'another transaction keeps messages locked: wait for it to end, then migrate again';
            END IF;
            PERFORM pg_sleep(0.25);
            from_id := lowest_id;
            has_skipped := false;
            n_passes := n_passes + 1;
        END IF;

        -- The moved rows are packed tightly. Most have been sent, and need no room for updates.
        IF round = 1 AND from_id = lowest_id THEN
            SET LOCAL lock_timeout = '30s'; -- This lock blocks no producer.
            ALTER TABLE outbox.message SET (fillfactor = 100);
        END IF;

        SELECT array_agg(id ORDER BY id) FILTER (WHERE bytes_before < 16777216),
               count(*) < 1000 AND coalesce(max(bytes_before), 0) < 16777216
        INTO batch, is_last_batch
        FROM (SELECT id, sum(n_bytes) OVER (ORDER BY id) - n_bytes AS bytes_before
              FROM (SELECT p.id, octet_length(p.payload) AS n_bytes
                    FROM outbox.payload AS p WHERE p.id >= from_id ORDER BY p.id LIMIT 1000) AS next) AS measured;

        -- The first round leaves claimed messages alone, so that their marks don't wait for a long transaction.
        locked := ARRAY(
            SELECT m.id FROM outbox.message AS m
            WHERE m.id = ANY (batch) AND m.payload IS NULL
              AND (round = 2 OR (m.dispatched_at IS NULL AND m.locked_until > clock_timestamp()) IS NOT TRUE)
            FOR NO KEY UPDATE SKIP LOCKED
        );
        WITH moved AS (
            UPDATE outbox.message AS m
            SET payload = (SELECT p.payload FROM outbox.payload AS p WHERE p.id = m.id)
            WHERE m.id = ANY (locked)
            RETURNING m.payload = (SELECT p.payload FROM outbox.payload AS p WHERE p.id = m.id) AS is_intact
        )
        SELECT count(*) INTO n_moved FROM moved WHERE is_intact;
        IF n_moved < cardinality(locked) THEN
            RAISE triggered_action_exception USING MESSAGE = 'a trigger on outbox.message changes or skips the payloads that are moved',
                HINT = 'Disable your own BEFORE UPDATE triggers on that table, and migrate again.';
        END IF;
        DELETE FROM outbox.payload AS p WHERE p.id = ANY (locked);

        -- An enqueue that repeats a moved message's id waits for our commit. It would also keep us from getting the table's lock.
        IF NOT may_commit AND EXISTS (SELECT FROM pg_catalog.pg_locks AS l WHERE NOT l.granted AND l.locktype = 'transactionid'
                                                                           AND pg_backend_pid() = ANY (pg_blocking_pids(l.pid))) THEN
            RAISE lock_not_available USING MESSAGE = blocks_others;
        END IF;

        has_skipped := has_skipped OR EXISTS (SELECT FROM outbox.message AS m WHERE m.id = ANY (batch) AND m.payload IS NULL);
        is_last_batch := is_last_batch OR batch[cardinality(batch)] = highest_id;
        IF NOT is_last_batch THEN
            from_id := batch[cardinality(batch)] + 1;
        END IF;
    END LOOP;

    -- A partial restore may have lost payloads. Relays have treated those as empty.
    IF round = 1 AND served_since >= 11 AND NOT is_subscriber AND NOT is_filtered THEN
        UPDATE outbox.message AS m SET payload = ''
        WHERE m.payload IS NULL AND NOT EXISTS (SELECT FROM outbox.payload AS p WHERE p.id = m.id);
    END IF;

    -- Producers queue behind a lock that is waiting, so each try is short, and they catch up between tries.
    FOR try IN 1..10 LOOP
        BEGIN
            -- These block no producer, and cancel autovacuum on both tables and their TOAST storage.
            SET LOCAL lock_timeout = '3s';
            ALTER TABLE outbox.message SET (fillfactor = 40);
            ALTER TABLE outbox.payload RESET (fillfactor);
            SET LOCAL lock_timeout = '500ms';
            LOCK TABLE outbox.message IN ACCESS EXCLUSIVE MODE;
            SET LOCAL lock_timeout = '30ms';
            LOCK TABLE outbox.payload, outbox.message_with_payload, outbox.dead_letter, outbox.message_status, outbox.backlog
                IN ACCESS EXCLUSIVE MODE;
            EXIT;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            IF EXISTS (SELECT FROM pg_catalog.pg_locks AS l WHERE NOT l.granted AND l.locktype = 'transactionid'
                                                              AND pg_backend_pid() = ANY (pg_blocking_pids(l.pid))) THEN
                RAISE lock_not_available USING MESSAGE = blocks_others;
            ELSIF try = 10 THEN
                RAISE lock_not_available USING
                    MESSAGE = 'another transaction keeps the outbox locked: wait for it to end, then migrate again',
                    HINT = 'outbox status names the oldest open transaction.';
            END IF;
            PERFORM pg_sleep(0.3);
        END;
    END LOOP;
    EXIT WHEN is_subscriber;
END LOOP;

-- ---------------------------------------------------------------------------------------------------------
-- The last step, which takes about a tenth of a second

SET LOCAL lock_timeout = '100ms';
SET LOCAL client_min_messages = warning;
ALTER TABLE outbox.message ADD COLUMN IF NOT EXISTS padding name[];

-- begin sql/schema/storage.sql
-- Keeps payloads out of the rows that claims and marks rewrite, with Postgres's own TOAST storage.
--
-- Postgres moves values to TOAST only from a row of over 2 kB. So complete_message adds 2 kB of padding to a row with a sizeable
-- payload. Postgres first moves out the payload and any longer headers. Only then does it compress columns with storage MAIN, and the
-- padding shrinks to about 50 bytes. The padding is a name[] because that type is large on disk and short in dumps and query results.
--
-- A row without padding is larger, and otherwise the same.
ALTER TABLE outbox.message
    ALTER COLUMN padding SET STORAGE MAIN,
    ALTER COLUMN destination SET STORAGE MAIN,
    ALTER COLUMN message_group SET STORAGE MAIN,
    ALTER COLUMN message_type SET STORAGE MAIN,
    ALTER COLUMN content_type SET STORAGE MAIN,
    ALTER COLUMN correlation_id SET STORAGE MAIN,
    ALTER COLUMN traceparent SET STORAGE MAIN,
    ALTER COLUMN tracestate SET STORAGE MAIN;

-- lz4 is several times faster than the default compression, and packs JSON as tightly.
DO $compression$
BEGIN
    ALTER TABLE outbox.message ALTER COLUMN payload SET COMPRESSION lz4, ALTER COLUMN padding SET COMPRESSION lz4;
EXCEPTION WHEN feature_not_supported THEN
    NULL; -- This server was built without it.
END
$compression$;
-- end sql/schema/storage.sql

IF is_subscriber THEN
    -- The publisher goes on to version 19. The subscription would stop at its first row for a table or column that is missing here.
    ALTER TABLE outbox.destination ADD COLUMN IF NOT EXISTS commit_order boolean NOT NULL DEFAULT false;
    CREATE TABLE IF NOT EXISTS outbox.relay_bookmark (
        moved_by          xid8 NOT NULL,
        moved_at          timestamptz NOT NULL DEFAULT now(),
        trigger_version   text NOT NULL,
        late_below        bigint NOT NULL,
        next_id           bigint NOT NULL,
        open_transactions jsonb NOT NULL,
        bounds            jsonb NOT NULL,
        PRIMARY KEY (moved_by)
    );
    CREATE TABLE IF NOT EXISTS outbox.late_message (
        written_by xid8 NOT NULL,
        id         bigint NOT NULL,
        note_id    uuid NOT NULL DEFAULT gen_random_uuid(),
        PRIMARY KEY (written_by, note_id)
    );
    ALTER TABLE outbox.message
        ADD COLUMN IF NOT EXISTS first_due_at timestamptz,
        ADD COLUMN IF NOT EXISTS replay_id bigint,
        ADD COLUMN IF NOT EXISTS sent_as uuid,
        ADD COLUMN IF NOT EXISTS erased_at timestamptz;
    ALTER TABLE outbox.destination
        ADD COLUMN IF NOT EXISTS target text,
        ADD COLUMN IF NOT EXISTS target_seen_at timestamptz,
        ADD COLUMN IF NOT EXISTS claim_check text;
    CREATE TABLE IF NOT EXISTS outbox.replay (
        id           bigint NOT NULL,
        request      jsonb NOT NULL,
        plan         jsonb NOT NULL,
        rate         integer NOT NULL,
        position     bigint NOT NULL,
        n_messages   bigint NOT NULL DEFAULT 0,
        unsent       bigint[] NOT NULL DEFAULT '{}',
        next_copy_at timestamptz NOT NULL DEFAULT now(),
        stepped_at   timestamptz NOT NULL DEFAULT now(),
        ended_at     timestamptz,
        is_cancelled boolean NOT NULL DEFAULT false,
        PRIMARY KEY (id)
    );
    RAISE WARNING USING MESSAGE = 'the outbox stays at version 15, because this database subscribes to outbox.payload',
        HINT = 'Migrate the publisher. When this database has caught up, run ALTER SUBSCRIPTION ... REFRESH PUBLICATION and migrate again.';
    PERFORM set_config('lock_timeout', timeout_before, true), set_config('client_min_messages', messages_before, true);
    EXIT migration;
END IF;

-- Users' views of the old table will read the view that takes its name. Our views keep options such as security_invoker. Readers of
-- the table can read the new view, unless it would let them bypass row security.
statements := ARRAY(
    SELECT DISTINCT format('CREATE OR REPLACE VIEW %s %s AS %s', v.oid::regclass,
                           'WITH (' || array_to_string(v.reloptions, ', ') || ')', pg_get_viewdef(v.oid))
    FROM pg_catalog.pg_depend AS d
    JOIN pg_catalog.pg_rewrite AS r ON r.oid = d.objid AND r.tableoid = d.classid
    JOIN pg_catalog.pg_class AS v ON v.oid = r.ev_class AND v.relkind = 'v'
    WHERE d.refobjid = 'outbox.payload'::regclass AND v.oid <> 'outbox.message_with_payload'::regclass
) || ARRAY(
    SELECT format('ALTER VIEW %s SET (%s)', v.oid::regclass, array_to_string(v.reloptions, ', '))
    FROM pg_catalog.pg_class AS v
    WHERE v.oid = ANY (ARRAY['outbox.message_with_payload', 'outbox.dead_letter', 'outbox.message_status', 'outbox.backlog']::regclass[])
      AND v.reloptions IS NOT NULL
) || ARRAY(
    SELECT format('GRANT SELECT %s ON %s TO %s', '(' || quote_ident(acl.attname) || ')', 'outbox.payload',
                  CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END)
    FROM pg_catalog.pg_class AS c
    CROSS JOIN LATERAL (SELECT NULL::name AS attname, c.relacl AS items
                        UNION ALL SELECT attname, attacl FROM pg_catalog.pg_attribute WHERE attrelid = c.oid AND attname IN ('id', 'payload')) AS acl
    CROSS JOIN aclexplode(acl.items) AS a
    WHERE c.oid = 'outbox.payload'::regclass AND a.privilege_type = 'SELECT' AND a.grantee <> c.relowner
      AND (NOT c.relrowsecurity OR a.grantee::regrole::text IN ('outbox_relay', 'outbox_admin'))
);
ALTER TABLE outbox.payload RENAME TO payload_before_16;
DROP FUNCTION IF EXISTS outbox.finish_upgrade;

ALTER TABLE outbox.message
    DROP CONSTRAINT IF EXISTS message_dead_with_reason, DROP CONSTRAINT IF EXISTS message_destination_length,
    DROP CONSTRAINT IF EXISTS message_dispatched_or_dead, DROP CONSTRAINT IF EXISTS message_group_length,
    DROP CONSTRAINT IF EXISTS message_headers_object, DROP CONSTRAINT IF EXISTS message_holds_group_when_dead,
    DROP CONSTRAINT IF EXISTS message_id_given, DROP CONSTRAINT IF EXISTS message_type_length,
    DROP CONSTRAINT IF EXISTS message_attempts_range, DROP CONSTRAINT IF EXISTS message_lost_claims_range,
    DROP CONSTRAINT IF EXISTS message_created_at_finite, DROP CONSTRAINT IF EXISTS message_first_failed_at_finite;
COMMENT ON COLUMN outbox.message.payload IS 'The body, which is sent byte for byte. Never NULL.';
COMMENT ON COLUMN outbox.message.payload_bytes IS 'Size of the payload when it was inserted. NULL in some rows from before version 16.';
COMMENT ON COLUMN outbox.message.padding IS 'Filler that makes Postgres keep the payload in its TOAST storage, so that claims and marks do not copy it. Ignore it.';

-- begin sql/schema/enqueue.sql
-- What producers call. Postgres prefers the first function, which takes text, for literals and untyped parameters.

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type text, payload text, message_group text DEFAULT NULL, message_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL, traceparent text DEFAULT NULL,
    tracestate text DEFAULT NULL, content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
#variable_conflict use_column
DECLARE
    refusal     text[];
    enqueued_id bigint;
BEGIN
    -- Postgres prepares each expression anew in every transaction. So a small, plain message is accepted by this one, and skips the
    -- many of check_message. It must accept nothing that check_message refuses: 880 bytes and the attributes' names fit every limit.
    IF (headers IS NULL AND available_at IS NULL AND payload <> '' AND destination <> '*'
        AND octet_length(destination) <@ int4range '[1, 128]'
        AND octet_length(message_type) <@ int4range '[1, 256]'
        AND (message_group IS NULL OR octet_length(message_group) <@ int4range '[1, 1024]')
        AND octet_length(concat(payload, message_type, correlation_id, traceparent, content_type)) <= 880
        AND concat(payload, message_type, correlation_id, traceparent, content_type)
            !~ E'[\\u0001-\\u0008\\u000B\\u000C\\u000E-\\u001F\\uFFFE\\uFFFF]') IS NOT TRUE
    THEN
        refusal := outbox.check_message(destination, message_type, payload, message_group, headers, available_at,
                                        correlation_id, traceparent, coalesce(content_type, 'application/json'));
        IF refusal IS NOT NULL THEN
            RAISE EXCEPTION 'not enqueued: % %; allowed: %', refusal[1], refusal[2], refusal[3]
                USING ERRCODE = 'invalid_parameter_value', COLUMN = refusal[1],
                      HINT = format('For example %s => %s', refusal[1], refusal[4]);
        END IF;
    END IF;

    IF message_id IS NULL THEN -- A generated id cannot conflict, and ON CONFLICT would cost a WAL record.
        INSERT INTO outbox.message AS m (destination, message_type, payload, message_group, message_id, headers, available_at,
                                         correlation_id, traceparent, tracestate, content_type)
        VALUES (destination, message_type, payload, message_group, NULL, coalesce(headers, '{}'), available_at,
                correlation_id, traceparent, tracestate, coalesce(content_type, 'application/json'))
        RETURNING m.id INTO STRICT enqueued_id;
        RETURN enqueued_id;
    END IF;

    INSERT INTO outbox.message AS m (destination, message_type, payload, message_group, message_id, headers, available_at,
                                     correlation_id, traceparent, tracestate, content_type)
    VALUES (destination, message_type, payload, message_group, message_id, coalesce(headers, '{}'), available_at,
            correlation_id, traceparent, tracestate, coalesce(content_type, 'application/json'))
    ON CONFLICT (message_id, destination) DO NOTHING
    RETURNING m.id INTO enqueued_id;

    IF enqueued_id IS NULL THEN -- EXECUTE, because a plan kept from when the table was empty would scan it.
        EXECUTE 'SELECT id FROM outbox.message WHERE message_id = $1 AND destination = $2'
            INTO enqueued_id USING message_id, destination;
    END IF;
    IF enqueued_id IS NULL THEN -- The first row is invisible to this transaction, or has just been deleted.
        RAISE EXCEPTION 'message % was enqueued to % by a concurrent transaction', message_id, destination
            USING ERRCODE = 'serialization_failure', HINT = 'Run the transaction again.';
    END IF;
    RETURN enqueued_id;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, text, text, text, uuid, jsonb, timestamptz, text, text, text, text) IS
    'Enqueues a message in the caller''s transaction and returns its id; refuses one that could never be sent. Called again with the same message id and destination, it returns the first id and inserts nothing.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type text, payload text, message_group anycompatiblenonarray, message_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL, traceparent text DEFAULT NULL,
    tracestate text DEFAULT NULL, content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT outbox.enqueue(destination, message_type, payload,
                          CASE WHEN rtrim(to_jsonb(message_group) #>> '{}') = message_group::text THEN message_group::text
                               ELSE to_jsonb(message_group) #>> '{}' END,
                          message_id, headers, available_at, correlation_id, traceparent, tracestate, content_type)
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, text, text, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text) IS
    'outbox.enqueue for a message group that is a number or a UUID.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type text, payload json, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL,
    traceparent text DEFAULT NULL, tracestate text DEFAULT NULL, content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT outbox.enqueue(destination, message_type, payload::text, message_group, message_id, headers, available_at,
                          correlation_id, traceparent, tracestate, content_type)
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, text, json, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text) IS
    'outbox.enqueue for a payload of type json, whose text stays as it is.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type text, payload jsonb, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL,
    traceparent text DEFAULT NULL, tracestate text DEFAULT NULL, content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT outbox.enqueue(destination, message_type, payload::text, message_group, message_id, headers, available_at,
                          correlation_id, traceparent, tracestate, content_type)
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, text, jsonb, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text) IS
    'outbox.enqueue for a payload of type jsonb, which is sent as Postgres prints it.';

CREATE OR REPLACE FUNCTION outbox.ids_of(message_id uuid) RETURNS SETOF bigint
LANGUAGE sql STABLE ROWS 1
AS $function$
    SELECT m.id FROM outbox.message AS m WHERE m.message_id = ids_of.message_id
$function$;
COMMENT ON FUNCTION outbox.ids_of IS 'The ids of the rows with this message id: one for each destination that it was enqueued to.';
-- end sql/schema/enqueue.sql

-- begin sql/schema/checks.sql
-- What outbox.enqueue refuses. shared/outbox/src/check.rs has the same rules for the relay.

CREATE OR REPLACE FUNCTION outbox.check_message(
    destination text, message_type text, payload text, message_group text, headers jsonb, available_at timestamptz,
    correlation_id text, traceparent text, content_type text
) RETURNS text[]
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    not_carried CONSTANT text := E'[\\u0001-\\u0008\\u000B\\u000C\\u000E-\\u001F\\uFFFE\\uFFFF]';
    xml         CONSTANT text := 'tab, line feed, carriage return, and all from U+0020 but U+FFFE and U+FFFF';
    n_bytes     integer;
    n_headers   integer := 0;
    own_names   text[];
    name        text;
    content     jsonb;
    kind        text;
    value       text;
    problem     text;
BEGIN
    IF destination IS NULL OR char_length(destination) NOT BETWEEN 1 AND 128 THEN
        RETURN ARRAY['destination', outbox.length_problem(destination), '1 to 128 characters', $$'orders'$$];
    END IF;
    IF destination = '*' THEN
        RETURN ARRAY['destination', 'is *, which stands for all destinations', 'the name of one', $$'orders'$$];
    END IF;
    IF message_type IS NULL OR char_length(message_type) NOT BETWEEN 1 AND 256 THEN
        RETURN ARRAY['message_type', outbox.length_problem(message_type), '1 to 256 characters', $$'order.placed.v1'$$];
    END IF;
    IF payload IS NULL OR payload = '' THEN
        RETURN ARRAY['payload', outbox.length_problem(payload), '1 byte or more', $$'{"id": 42}'$$];
    END IF;
    IF message_group = '' OR octet_length(message_group) > 1024 THEN
        RETURN ARRAY['message_group', outbox.length_problem(message_group), '1 to 1024 bytes, or NULL for no order',
                     $$'customer-7'$$];
    END IF;
    IF NOT isfinite(available_at) THEN
        RETURN ARRAY['available_at', format('is %s', available_at), 'a finite time, past ones included',
                     $$now() + interval '1 hour'$$];
    END IF;

    IF payload ~ not_carried THEN
        RETURN ARRAY['payload', outbox.character_problem(payload), xml, $$'{"id": 42}'$$];
    END IF;
    IF message_type ~ not_carried THEN
        RETURN ARRAY['message_type', outbox.character_problem(message_type), xml, $$'order.placed.v1'$$];
    END IF;
    IF correlation_id ~ not_carried THEN
        RETURN ARRAY['correlation_id', outbox.character_problem(correlation_id), xml, $$'order-42'$$];
    END IF;
    IF traceparent ~ not_carried THEN
        RETURN ARRAY['traceparent', outbox.character_problem(traceparent), xml,
                     $$'00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01'$$];
    END IF;
    IF content_type ~ not_carried THEN
        RETURN ARRAY['content_type', outbox.character_problem(content_type), xml, $$'application/json'$$];
    END IF;

    -- Of each of the relay's own attributes that is sent, its name, `String` and its value. Empty ones are not sent.
    n_bytes := octet_length(payload) + 52 + 18 + octet_length(message_type)
        + CASE WHEN content_type <> '' THEN 18 + octet_length(content_type) ELSE 0 END
        + CASE WHEN correlation_id <> '' THEN 20 + octet_length(correlation_id) ELSE 0 END
        + CASE WHEN traceparent <> '' THEN 17 + octet_length(traceparent) ELSE 0 END;

    IF headers <> '{}' THEN
        IF jsonb_typeof(headers) <> 'object' THEN
            RETURN ARRAY['headers', format('is a JSON %s', jsonb_typeof(headers)),
                         'a JSON object of strings and numbers', $$'{"tenant": "acme"}'$$];
        END IF;
        own_names := array_remove(ARRAY[
            'message_id', 'message_type',
            CASE WHEN content_type <> '' THEN 'content_type' END,
            CASE WHEN correlation_id <> '' THEN 'correlation_id' END,
            CASE WHEN traceparent <> '' THEN 'traceparent' END
        ], NULL);
        -- What nearly every header is like passes by one condition for its name and one for its value. The functions tell the rest
        -- apart.
        FOR name, content IN SELECT h.key, h.value FROM jsonb_each(headers) AS h LOOP
            IF name ~ '[^A-Za-z0-9_-]' OR octet_length(name) NOT BETWEEN 1 AND 256 OR name = ANY (own_names) THEN
                problem := outbox.header_name_problem(name, own_names);
                IF problem IS NOT NULL THEN
                    RETURN ARRAY['headers', format('has the name %s, which %s', to_json(left(name, 64)), problem),
                                 'names of 1 to 256 of the characters A-Z a-z 0-9 _ - and single periods inside',
                                 $$'{"tenant.id": "acme"}'$$];
                END IF;
            END IF;
            kind := jsonb_typeof(content);
            value := content #>> '{}';
            IF kind <> 'string' AND (kind <> 'number' OR length(value) > 38) OR value = '' OR value ~ not_carried THEN
                problem := outbox.header_value_problem(kind, value);
                IF problem IS NOT NULL THEN
                    RETURN ARRAY['headers', format('has under %s a value that %s', to_json(name), problem),
                                 'strings of 1 or more characters that XML 1.0 has, and numbers of up to 38 digits between '
                                 '1e-128 and 1e126', $$'{"tenant": "acme", "amount": 1.10}'$$];
                END IF;
            END IF;
            n_headers := n_headers + 1;
            n_bytes := n_bytes + octet_length(name) + 6 + octet_length(value); -- `String` and `Number` are six bytes.
        END LOOP;
        IF n_headers > 8 THEN
            RETURN ARRAY['headers', format('has %s entries', n_headers),
                         '8, as SQS takes 10 attributes and message_id and message_type are two of them',
                         $$'{"tenant": "acme"}'$$];
        END IF;
        IF n_headers + cardinality(own_names) > 10 THEN
            n_bytes := n_bytes - (
                SELECT sum(dropped)
                FROM unnest((array_remove(ARRAY[
                    CASE WHEN content_type = 'application/json' THEN 18 + octet_length(content_type) END,
                    CASE WHEN traceparent <> '' THEN 17 + octet_length(traceparent) END,
                    CASE WHEN correlation_id <> '' THEN 20 + octet_length(correlation_id) END,
                    CASE WHEN content_type NOT IN ('', 'application/json') THEN 18 + octet_length(content_type) END
                ], NULL))[1 : n_headers + cardinality(own_names) - 10]) AS dropped
            );
        END IF;
    END IF;

    -- No destination can have a lower limit, and so a small message costs no look.
    IF n_bytes > 1024 THEN
        IF n_bytes > outbox.most_bytes(destination) THEN
            RETURN ARRAY['payload', format('has %s bytes, %s with all attributes', octet_length(payload), n_bytes),
                         format('%s bytes with all attributes, as outbox.destination.max_bytes has it', outbox.most_bytes(destination)),
                         'a reference to what is stored elsewhere'];
        END IF;
        -- Above 1 MiB the body goes to S3, and the attributes with the pointer to it. One of the ten tells how large the body is.
        IF n_bytes > 1048576 AND n_bytes - octet_length(payload) > 1046528 THEN
            RETURN ARRAY['headers', format('have %s bytes with the relay''s own attributes', n_bytes - octet_length(payload)),
                         '1046528 bytes together; only a payload can go to S3', $$'{"tenant": "acme"}'$$];
        END IF;
        IF n_bytes > 1048576 AND n_headers > 7 THEN
            RETURN ARRAY['headers', format('has %s entries', n_headers), '7 where the message has more than 1048576 bytes',
                         $$'{"tenant": "acme"}'$$];
        END IF;
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.check_message IS 'Part of outbox.enqueue: why a message could never be sent, as the argument, what is wrong, what is allowed and an example; NULL if it could.';

CREATE OR REPLACE FUNCTION outbox.most_bytes(destination text) RETURNS integer
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    SELECT coalesce((SELECT state.max_bytes FROM outbox.destination AS state WHERE state.name = most_bytes.destination), 1048576)
$function$;
COMMENT ON FUNCTION outbox.most_bytes IS 'Part of outbox.enqueue: most bytes of a message for that destination, with all attributes.';

CREATE OR REPLACE FUNCTION outbox.length_problem(value text) RETURNS text
LANGUAGE sql IMMUTABLE
AS $function$
    SELECT CASE
        WHEN value IS NULL THEN 'is NULL'
        WHEN value = '' THEN 'is empty'
        ELSE format('has %s characters in %s bytes', char_length(value), octet_length(value))
    END
$function$;
COMMENT ON FUNCTION outbox.length_problem IS 'Part of outbox.enqueue: how long a text is, in words.';

CREATE OR REPLACE FUNCTION outbox.character_problem(value text) RETURNS text
LANGUAGE sql IMMUTABLE
AS $function$
    SELECT format('has the character U+%s at byte %s, which SQS and SNS do not carry',
                  lpad(upper(to_hex(ascii(c))), 4, '0'), octet_length(left(value, position(c IN value) - 1)))
    FROM substring(value, E'[\\u0001-\\u0008\\u000B\\u000C\\u000E-\\u001F\\uFFFE\\uFFFF]') AS c
    WHERE c IS NOT NULL
$function$;
COMMENT ON FUNCTION outbox.character_problem IS 'Part of outbox.enqueue: code point and place of the first character that SQS and SNS do not carry; NULL if they carry all.';

CREATE OR REPLACE FUNCTION outbox.header_name_problem(name text, own_names text[]) RETURNS text
LANGUAGE sql IMMUTABLE
AS $function$
    SELECT CASE
        WHEN name = '' THEN 'is empty'
        WHEN octet_length(name) > 256 THEN 'is longer than 256 characters'
        WHEN name ~ '[^A-Za-z0-9_.-]' THEN 'has a character other than A-Z a-z 0-9 _ - .'
        WHEN name ~* '^(aws|amazon)[.]' THEN 'has the prefix AWS. or Amazon., which is reserved'
        WHEN name ~ '^[.]|[.]$|[.][.]' THEN 'has a leading, trailing or doubled period'
        WHEN name = ANY (own_names) THEN 'is one of the relay''s own attributes'
    END
$function$;
COMMENT ON FUNCTION outbox.header_name_problem IS 'Part of outbox.enqueue: why a header can''t have that name; NULL if it can.';

CREATE OR REPLACE FUNCTION outbox.header_value_problem(kind text, value text) RETURNS text
LANGUAGE sql IMMUTABLE
AS $function$
    SELECT CASE
        WHEN kind NOT IN ('string', 'number') THEN format('is a JSON %s', kind)
        WHEN value = '' THEN 'is empty'
        WHEN kind = 'string' THEN outbox.character_problem(value)
        WHEN length(trim(BOTH '0' FROM translate(value, '-.', ''))) > 38 THEN 'has more than 38 digits'
        WHEN value::numeric <> 0 AND abs(value::numeric) NOT BETWEEN 1e-128 AND 1e126 THEN 'is out of range'
    END
$function$;
COMMENT ON FUNCTION outbox.header_value_problem IS 'Part of outbox.enqueue: why a header can''t have that value; NULL if it can.';
-- end sql/schema/checks.sql

-- begin sql/schema/triggers.sql
-- The triggers of the message table, one for each event.
--
--   INSERT   complete_message   enforces the rules, and fills in the message id, the size and the padding
--   UPDATE   check_update       enforces the rules, and who may change a message's state
--   DELETE   check_delete       lets only the owner delete an unfinished message
--   COMMIT   demand_audit       requires an audit row for an operator's change

-- These are not CHECK constraints, because Postgres parses each of those again for every INSERT. Postgres inlines this function, so keep
-- it one expression. A new rule must also fit the shorter test in complete_message.
CREATE OR REPLACE FUNCTION outbox.broken_rule(m outbox.message) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN CASE
    WHEN m.payload IS NULL THEN 'message_payload_given'
    WHEN m.message_id = '00000000-0000-0000-0000-000000000000' THEN 'message_id_given'
    WHEN char_length(m.destination) NOT BETWEEN 1 AND 128 THEN 'message_destination_length'
    WHEN char_length(m.message_type) NOT BETWEEN 1 AND 256 THEN 'message_type_length'
    WHEN octet_length(m.message_group) > 1024 THEN 'message_group_length'
    WHEN jsonb_typeof(m.headers) <> 'object' THEN 'message_headers_object'
    WHEN NOT isfinite(m.created_at) THEN 'message_created_at_finite'
    WHEN NOT isfinite(m.first_failed_at) THEN 'message_first_failed_at_finite'
    WHEN m.attempts NOT BETWEEN 0 AND 1000000000 THEN 'message_attempts_range'
    WHEN m.lost_claims NOT BETWEEN 0 AND 1000000000 THEN 'message_lost_claims_range'
    WHEN (m.dead_at IS NULL) <> (m.dead_reason IS NULL) THEN 'message_dead_with_reason'
    WHEN m.dispatched_at IS NOT NULL AND m.dead_at IS NOT NULL THEN 'message_dispatched_or_dead'
    WHEN m.holds_group AND (m.dead_at IS NULL OR m.message_group IS NULL) THEN 'message_holds_group_when_dead'
END;
COMMENT ON FUNCTION outbox.broken_rule IS 'The name of the first rule that this row breaks, or NULL. The triggers refuse such a row, because the relay relies on these rules.';

CREATE OR REPLACE FUNCTION outbox.refuse_row(rule text) RETURNS void
LANGUAGE plpgsql
AS $function$
BEGIN
    IF rule = 'message_payload_given' THEN
        RAISE not_null_violation USING MESSAGE = 'payload must not be NULL', TABLE = 'message', COLUMN = 'payload';
    END IF;
    RAISE check_violation USING MESSAGE = format('new row for relation "message" violates check constraint "%s"', rule),
        TABLE = 'message', CONSTRAINT = rule, HINT = 'The function outbox.broken_rule lists the rules.';
END
$function$;
COMMENT ON FUNCTION outbox.refuse_row IS 'Raises the error that a constraint with this rule would raise.';

CREATE OR REPLACE FUNCTION outbox.complete_message() RETURNS trigger
LANGUAGE plpgsql
AS $function$
BEGIN
    IF NEW.message_id IS NULL OR NEW.message_id = '00000000-0000-0000-0000-000000000000' THEN
        -- UUID version 7 (RFC 9562). The time in 4,096ths of a millisecond has 15 hex digits, and the version goes before the last
        -- three. The variant and the 62 random bits are the second half of a random UUID.
        NEW.message_id := overlay(lpad(to_hex((date_part('epoch', clock_timestamp()) * 4096000)::bigint), 15, '0') PLACING '7' FROM 13 FOR 0)
                          || right(gen_random_uuid()::text, 17);
        NEW.message_id_generated := true;
    END IF;
    NEW.payload_bytes := octet_length(NEW.payload);
    -- A valid new message passes this shorter test. That is faster, and a login that inserts through a view needs no right on the schema.
    IF (NEW.payload_bytes IS NOT NULL AND jsonb_typeof(NEW.headers) = 'object'
        AND char_length(NEW.destination) <@ int4range '[1, 128]'
        AND char_length(NEW.message_type) <@ int4range '[1, 256]'
        AND coalesce(octet_length(NEW.message_group), 0) <= 1024
        AND isfinite(NEW.created_at) AND NEW.attempts = 0 AND NEW.lost_claims = 0 AND NOT NEW.holds_group
        AND num_nonnulls(NEW.first_failed_at, NEW.dead_at, NEW.dead_reason) = 0) IS NOT TRUE
    THEN
        PERFORM outbox.refuse_row(rule) FROM outbox.broken_rule(NEW) AS rule WHERE rule IS NOT NULL;
    END IF;
    -- A shorter payload takes less disk in its row. storage.sql explains the padding.
    NEW.padding := CASE WHEN NEW.payload_bytes > 160 THEN array_fill('-'::name, ARRAY[30]) END;
    RETURN NEW;
END
$function$;
COMMENT ON FUNCTION outbox.complete_message IS 'Before an INSERT, refuses a row that breaks a rule, and fills in its message id, size and padding.';

DROP TRIGGER IF EXISTS message_inserted ON outbox.message;
CREATE TRIGGER message_inserted BEFORE INSERT ON outbox.message FOR EACH ROW EXECUTE FUNCTION outbox.complete_message();

CREATE OR REPLACE FUNCTION outbox.check_update() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $function$
DECLARE
    refusal text;
BEGIN
    -- A row that got past complete_message, such as with the triggers disabled, must not fail every claim.
    IF outbox.broken_rule(NEW) <> coalesce(outbox.broken_rule(OLD), '') THEN
        PERFORM outbox.refuse_row(outbox.broken_rule(NEW));
    END IF;
    IF (OLD.dead_at IS NOT NULL AND NEW.dead_at IS NULL OR OLD.dispatched_at IS NOT NULL AND NEW.dispatched_at IS NULL)
       AND pg_has_role(to_regrole('outbox_admin')::oid, 'USAGE') IS NOT TRUE THEN
        refusal := 'redrive a message; allowed: outbox_admin';
    ELSIF OLD.dead_at IS NULL AND NEW.dead_at IS NOT NULL AND pg_has_role(to_regrole('outbox_relay')::oid, 'USAGE') IS NOT TRUE THEN
        refusal := 'mark a message dead; allowed: outbox_relay';
    END IF;
    IF refusal IS NOT NULL AND NOT pg_has_role((SELECT c.relowner FROM pg_class AS c WHERE c.oid = TG_RELID), 'USAGE') THEN
        RAISE insufficient_privilege USING MESSAGE = format('role %s may not %s', current_user, refusal);
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.check_update IS 'After an UPDATE, refuses a row that breaks a rule, and a state change that this role may not make.';

-- AFTER, because Postgres locks every updated row for a BEFORE trigger, and writes that lock to the WAL.
DROP TRIGGER IF EXISTS message_updated ON outbox.message;
CREATE TRIGGER message_updated AFTER UPDATE ON outbox.message FOR EACH ROW
    WHEN ((OLD.dead_at IS NULL) <> (NEW.dead_at IS NULL)
          OR OLD.dispatched_at IS NOT NULL AND NEW.dispatched_at IS NULL
          OR outbox.broken_rule(NEW) IS NOT NULL)
    EXECUTE FUNCTION outbox.check_update();

CREATE OR REPLACE FUNCTION outbox.check_delete() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    IF NOT pg_has_role((SELECT c.relowner FROM pg_class AS c WHERE c.oid = TG_RELID), 'USAGE') THEN
        RAISE insufficient_privilege USING
            MESSAGE = format('role %s may not delete a message that is neither dispatched nor dead; allowed: the owner', current_user);
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.check_delete IS 'After the DELETE of an unfinished message, refuses it unless the owner made it. Operators use outbox.discard_pending.';

DROP TRIGGER IF EXISTS message_deleted ON outbox.message;
CREATE TRIGGER message_deleted AFTER DELETE ON outbox.message FOR EACH ROW
    WHEN (OLD.dispatched_at IS NULL AND OLD.dead_at IS NULL)
    EXECUTE FUNCTION outbox.check_delete();

-- It has the owner's rights, because the role at COMMIT may no longer be the one that made the change.
CREATE OR REPLACE FUNCTION outbox.demand_audit() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    IF NOT EXISTS (SELECT FROM outbox.audit AS a WHERE a.acted_at = now() AND a.db_user = session_user) THEN
        RAISE insufficient_privilege USING
            MESSAGE = 'message ' || NEW.id || ' was changed without a row in outbox.audit',
            HINT = 'Use the program outbox, or INSERT INTO outbox.audit (actor, action, n_messages, reason) in the same transaction.';
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.demand_audit IS 'At COMMIT, refuses an operator''s change of a message unless the transaction has written to the audit.';

-- Postgres evaluates WHEN during the UPDATE, so a later RESET ROLE makes no difference. Its parts, in order:
--   1. The update is more than a claim. Claims skip the role checks, which would slow them.
--   2. The role is an operator, and no relay.
--   3. The role is not the owner. WHEN allows no subquery, so the owner is recognised by its right to grant.
DROP TRIGGER IF EXISTS message_audited ON outbox.message;
CREATE CONSTRAINT TRIGGER message_audited
    AFTER UPDATE OF message_id, destination, available_at, first_failed_at, dead_at, holds_group,
                    locked_until, claim_token, attempts, lost_claims ON outbox.message
    DEFERRABLE INITIALLY DEFERRED FOR EACH ROW
    WHEN ((NEW.claim_token IS NOT DISTINCT FROM OLD.claim_token
           OR NEW.locked_until IS NULL
           OR NEW.locked_until > now() + make_interval(hours => 1)
           OR NEW.attempts > OLD.attempts + 1
           OR NEW.lost_claims > OLD.lost_claims + 1
           OR NEW.message_id <> OLD.message_id
           OR NEW.destination <> OLD.destination
           OR NEW.holds_group <> OLD.holds_group
           OR NEW.available_at IS DISTINCT FROM OLD.available_at
           OR NEW.first_failed_at IS DISTINCT FROM OLD.first_failed_at
           OR NEW.dead_at IS DISTINCT FROM OLD.dead_at)
          AND NOT pg_has_role(to_regrole('outbox_relay')::oid, 'USAGE')
          AND pg_has_role(to_regrole('outbox_admin')::oid, 'USAGE')
          AND NOT has_table_privilege(OLD.tableoid, 'UPDATE WITH GRANT OPTION'))
    EXECUTE FUNCTION outbox.demand_audit();

-- Fixtures, loaders and subscriptions write with session_replication_role = replica.
ALTER TABLE outbox.message
    ENABLE ALWAYS TRIGGER message_inserted, ENABLE ALWAYS TRIGGER message_updated,
    ENABLE ALWAYS TRIGGER message_deleted, ENABLE ALWAYS TRIGGER message_audited;
-- end sql/schema/triggers.sql

-- begin sql/schema/views.sql
-- Views for people.

CREATE OR REPLACE VIEW outbox.message_status AS
SELECT
    id,
    message_id,
    destination,
    message_type,
    message_group,
    CASE
        WHEN dispatched_at IS NOT NULL THEN 'dispatched'
        WHEN dead_at IS NOT NULL THEN 'dead'
        WHEN locked_until > now() THEN 'claimed'
        ELSE 'pending'
    END AS status,
    attempts,
    created_at,
    available_at,
    locked_until,
    claimed_by,
    dispatched_at,
    dead_at,
    dead_reason,
    last_error_code,
    last_error,
    correlation_id
FROM outbox.message;
COMMENT ON VIEW outbox.message_status IS 'Where each message is: pending, claimed, dispatched or dead.';

CREATE OR REPLACE VIEW outbox.dead_letter AS
SELECT id, message_id, destination, message_type, message_group, attempts, created_at, first_failed_at, dead_at, dead_reason,
       last_error_code, last_error, correlation_id, traceparent, headers, content_type, payload, holds_group
FROM outbox.message
WHERE dead_at IS NOT NULL;
COMMENT ON VIEW outbox.dead_letter IS 'Dead messages with all their context, waiting for a person; those with holds_group keep the rest of their group waiting.';

CREATE OR REPLACE VIEW outbox.backlog AS
SELECT
    destination,
    count(*) FILTER (WHERE class = 'due') AS due,
    count(*) FILTER (WHERE class = 'retrying') AS retrying,
    count(*) FILTER (WHERE class = 'scheduled') AS scheduled,
    count(*) FILTER (WHERE class = 'claimed') AS claimed,
    count(*) FILTER (WHERE class = 'dead') AS dead,
    coalesce(extract(epoch FROM now() - min(due_since) FILTER (WHERE due_since <= now())), 0)::double precision
        AS oldest_due_seconds,
    EXISTS (
        SELECT FROM outbox.destination AS state
        WHERE state.name IN (kept.destination, '*')
          AND state.paused_at IS NOT NULL
    ) AS paused,
    EXISTS (
        SELECT FROM outbox.destination AS state
        WHERE state.name = kept.destination
          AND state.breaker_opened_at IS NOT NULL
    ) AS breaker_open,
    count(*) FILTER (WHERE holds_group) AS held_groups,
    coalesce(sum(behind.n_messages) FILTER (WHERE holds_group), 0)::bigint AS held
FROM (
    SELECT destination, message_group, id, holds_group,
           CASE WHEN locked_until > now() THEN 'claimed' ELSE 'due' END AS class,
           created_at AS due_since
    FROM outbox.message
    WHERE message_group IS NULL AND available_at IS NULL AND dispatched_at IS NULL AND dead_at IS NULL
    UNION ALL
    SELECT destination, message_group, id, holds_group,
           CASE
               WHEN locked_until > now() THEN 'claimed'
               WHEN available_at IS NULL OR available_at <= now() THEN 'due'
               WHEN first_failed_at IS NOT NULL THEN 'retrying'
               ELSE 'scheduled'
           END AS class,
           coalesce(first_failed_at, greatest(created_at, available_at)) AS due_since
    FROM outbox.message
    WHERE (message_group IS NOT NULL OR available_at IS NOT NULL) AND dispatched_at IS NULL AND dead_at IS NULL
    UNION ALL
    SELECT destination, message_group, id, holds_group, 'dead' AS class, NULL AS due_since
    FROM outbox.message
    WHERE dead_at IS NOT NULL
) AS kept
LEFT JOIN LATERAL (
    SELECT count(*) AS n_messages
    FROM outbox.message AS m
    WHERE kept.holds_group
      AND m.destination = kept.destination
      AND m.message_group = kept.message_group
      AND m.id > kept.id
      AND m.dispatched_at IS NULL
      AND m.dead_at IS NULL
) AS behind ON true
GROUP BY destination;
COMMENT ON VIEW outbox.backlog IS 'Per destination: messages due, waiting for a retry, scheduled, claimed and dead, for how many seconds the oldest has been due, whether it is paused or its breaker is open, the groups held by a dead message and the messages behind those.';
-- end sql/schema/views.sql

-- begin sql/schema/version.sql
-- What every program checks at its start.

CREATE OR REPLACE FUNCTION outbox.schema_version() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 16;
COMMENT ON FUNCTION outbox.schema_version IS 'Number of the latest migration; every program checks it at its start.';

CREATE OR REPLACE FUNCTION outbox.serves_since() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 8;
COMMENT ON FUNCTION outbox.serves_since IS 'Number of the oldest migration whose programs still work with this outbox, so that functions can be deployed after a migration.';
-- end sql/schema/version.sql

-- begin sql/schema/compatibility.sql
-- Names that earlier releases offered. Today's programs use none of them.

CREATE OR REPLACE VIEW outbox.message_with_payload AS
SELECT id, message_id, created_at, destination, message_group, message_type, content_type, correlation_id, traceparent, tracestate,
       headers, payload, available_at, first_failed_at, last_error_code, last_error, attempts, lost_claims, locked_until, claim_token,
       claimed_by, dispatched_at, broker_message_id, dead_at, dead_reason, holds_group, message_id_generated
FROM outbox.message;
COMMENT ON VIEW outbox.message_with_payload IS 'Kept for queries written for schema version 15. Read outbox.message instead.';

-- The subquery makes the view read-only. Otherwise a DELETE that was written for the old table would delete messages.
CREATE OR REPLACE VIEW outbox.payload AS
SELECT id, payload FROM (SELECT id, payload FROM outbox.message) AS read_only;
COMMENT ON VIEW outbox.payload IS 'Kept for queries and programs written for schema version 15. Read outbox.message instead.';

CREATE OR REPLACE FUNCTION outbox.finish_upgrade(force boolean DEFAULT false) RETURNS SETOF text
LANGUAGE sql
AS $function$
    SELECT NULL::text WHERE false
$function$;
COMMENT ON FUNCTION outbox.finish_upgrade IS 'Kept for scripts written for schema version 15. It returns no obstacles, because an upgrade has no second step.';

-- An enqueue of version 8 that waits for the upgrade's lock calls these two after the upgrade has committed.
CREATE OR REPLACE FUNCTION outbox.holds_row_id(message_id uuid, id bigint) RETURNS boolean
LANGUAGE sql IMMUTABLE
AS $function$
    SELECT starts_with(encode(uuid_send(message_id), 'hex'), lpad(to_hex(id), 12, '0') || '8')
$function$;
COMMENT ON FUNCTION outbox.holds_row_id IS 'Kept for the enqueue of schema version 8. Whether that version generated this message id for this row.';

CREATE OR REPLACE FUNCTION outbox.chosen_for(message_id uuid, destination text) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT m.id FROM outbox.message AS m WHERE m.message_id = chosen_for.message_id AND m.destination = chosen_for.destination
$function$;
COMMENT ON FUNCTION outbox.chosen_for IS 'Kept for the enqueue of schema version 8. The id of the row with this message id and destination.';
-- end sql/schema/compatibility.sql

-- Default privileges must not show payloads to anyone new.
FOR statement IN
    SELECT DISTINCT format('REVOKE ALL ON %s FROM %s', c.oid::regclass, CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END)
    FROM pg_catalog.pg_class AS c CROSS JOIN aclexplode(c.relacl) AS a
    WHERE c.oid = 'outbox.payload'::regclass AND a.grantee <> c.relowner
LOOP
    EXECUTE statement;
END LOOP;
FOREACH statement IN ARRAY statements LOOP
    EXECUTE statement;
END LOOP;

DROP TRIGGER IF EXISTS message_overwritten ON outbox.message;
DROP FUNCTION IF EXISTS outbox.store_message, outbox.after_change, outbox.delete_payloads, outbox.made_for, outbox.row_id_in;
DROP TABLE outbox.payload_before_16;
-- The history only repeated outbox.schema_version(), and its rows stopped subscriptions.
DROP TABLE IF EXISTS outbox.migration_history;

-- ---------------------------------------------------------------------------------------------------------
-- Rights and owners

REVOKE EXECUTE ON FUNCTION outbox.demand_audit, outbox.finish_upgrade FROM PUBLIC;
REVOKE EXECUTE ON FUNCTION outbox.holds_row_id, outbox.chosen_for FROM outbox_producer, outbox_admin;
GRANT EXECUTE ON FUNCTION outbox.schema_version, outbox.serves_since TO outbox_producer, outbox_consumer, outbox_relay, outbox_admin;
GRANT EXECUTE ON FUNCTION outbox.broken_rule, outbox.refuse_row TO outbox_producer, outbox_relay, outbox_admin;

FOR statement IN
    -- Logins with direct grants call the new functions too, which default privileges may have closed.
    SELECT DISTINCT format('GRANT EXECUTE ON FUNCTION %s TO %s', 'outbox.broken_rule, outbox.refuse_row',
                           CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END)
    FROM pg_catalog.pg_class AS c
    JOIN pg_catalog.pg_attribute AS col ON col.attrelid = c.oid
    CROSS JOIN aclexplode(c.relacl || col.attacl) AS a
    WHERE c.oid = 'outbox.message'::regclass AND a.privilege_type IN ('INSERT', 'UPDATE')
      AND NOT has_function_privilege('public', 'outbox.broken_rule'::regproc, 'EXECUTE')
    UNION ALL
    -- A superuser may be migrating for the owner, or may have done so before.
    SELECT format('ALTER FUNCTION %s OWNER TO %s', f.oid::regprocedure, c.relowner::regrole)
    FROM pg_catalog.pg_class AS c
    JOIN pg_catalog.pg_proc AS f ON f.pronamespace = c.relnamespace AND f.proowner <> c.relowner AND pg_has_role(f.proowner, 'USAGE')
    WHERE c.oid = 'outbox.message'::regclass
      AND f.proname IN ('enqueue', 'check_message', 'discard_pending', 'reroute', 'next_ids', 'demand_audit', 'broken_rule', 'refuse_row',
                        'complete_message', 'check_update', 'check_delete', 'finish_upgrade', 'holds_row_id', 'chosen_for')
LOOP
    EXECUTE statement;
END LOOP;
EXECUTE format('ALTER VIEW %s OWNER TO %s', 'outbox.payload',
               (SELECT relowner::regrole FROM pg_catalog.pg_class WHERE oid = 'outbox.message'::regclass));

PERFORM set_config('lock_timeout', timeout_before, true), set_config('client_min_messages', messages_before, true);
END
$migration$;
