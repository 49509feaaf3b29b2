-- Payloads move to a table of their own, and message ids become plain time-ordered UUIDs. No stored row is rewritten.
--
-- Apply it with `outbox migrate` or sql/upgrade.sql, which first build the new index without blocking producers. Older programs keep
-- working until outbox.finish_upgrade(), at the end of this file, has succeeded.

-- The first lock blocks no producer, and makes autovacuum stop. Producers queue behind the second, so its wait is short.
SET LOCAL lock_timeout = '3s';
LOCK TABLE outbox.message IN SHARE UPDATE EXCLUSIVE MODE;
SET LOCAL lock_timeout = '500ms';
LOCK TABLE outbox.message IN ACCESS EXCLUSIVE MODE;
SET LOCAL lock_timeout = '100ms';

-- ---------------------------------------------------------------------------------------------------------
-- One unique index for all message ids

DO $index$
BEGIN
    IF EXISTS (SELECT FROM pg_catalog.pg_index WHERE indexrelid = to_regclass('outbox.message_identity_new') AND indisvalid) THEN
        RETURN;
    ELSIF pg_relation_size('outbox.message') > 16 * 1024 * 1024 THEN
        RAISE EXCEPTION 'the message table is too large to index while producers wait'
            USING ERRCODE = 'object_not_in_prerequisite_state',
                  HINT = 'Run `outbox migrate`, or `psql -f sql/upgrade.sql`. Both build the index without blocking producers.';
    ELSIF to_regclass('outbox.message_identity_new') IS NOT NULL THEN
        DROP INDEX outbox.message_identity_new;
    END IF;
    CREATE UNIQUE INDEX message_identity_new ON outbox.message (message_id, destination);
END
$index$;

DROP INDEX outbox.message_identity_idx;
ALTER INDEX outbox.message_identity_new RENAME TO message_identity_idx;
-- A mark adds a second entry for its row to both indexes. With room for it, no page splits.
ALTER INDEX outbox.message_pkey SET (fillfactor = 48);
ALTER INDEX outbox.message_identity_idx SET (fillfactor = 65);
COMMENT ON INDEX outbox.message_identity_idx IS 'Serves outbox.enqueue: one row per message id and destination.';

CREATE OR REPLACE FUNCTION outbox.ids_of(message_id uuid) RETURNS SETOF bigint
LANGUAGE sql STABLE ROWS 1
BEGIN ATOMIC
    SELECT m.id FROM outbox.message AS m WHERE m.message_id = ids_of.message_id;
END;

-- ---------------------------------------------------------------------------------------------------------
-- The payloads

-- A foreign key would lock each message's row, and write that lock to the WAL. The triggers below do its job.
CREATE TABLE outbox.payload (
    id      bigint NOT NULL,
    payload text   NOT NULL,
    CONSTRAINT payload_pkey PRIMARY KEY (id)
)
WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000);
COMMENT ON TABLE outbox.payload IS 'Payloads, kept apart so that claims and marks do not copy them. Read them through outbox.message_with_payload.';
COMMENT ON COLUMN outbox.payload.id IS 'The message''s id.';
COMMENT ON COLUMN outbox.payload.payload IS 'The body, which is sent byte for byte.';

ALTER TABLE outbox.message
    ALTER COLUMN payload DROP NOT NULL,
    ADD COLUMN message_id_generated boolean,
    ADD COLUMN payload_bytes integer,
    SET (fillfactor = 30);
COMMENT ON COLUMN outbox.message.message_id IS 'Identity that every copy carries; unique per destination. The nil UUID or NULL is replaced by a time-ordered UUID.';
COMMENT ON COLUMN outbox.message.payload IS 'Insert the body here, but read it from outbox.message_with_payload. NULL once it has moved to outbox.payload.';
COMMENT ON COLUMN outbox.message.message_id_generated IS 'True if the producer gave no message id; unknown before version 12. The migrate-in views hide these rows.';
COMMENT ON COLUMN outbox.message.payload_bytes IS 'Size of the payload in outbox.payload, so that a claim can limit its bytes before it reads them.';

CREATE VIEW outbox.message_with_payload AS
SELECT m.id, m.message_id, m.created_at, m.destination, m.message_group, m.message_type, m.content_type, m.correlation_id,
       m.traceparent, m.tracestate, m.headers,
       coalesce(m.payload, (SELECT p.payload FROM outbox.payload AS p WHERE p.id = m.id)) AS payload,
       m.available_at, m.first_failed_at, m.last_error_code, m.last_error, m.attempts, m.lost_claims, m.locked_until, m.claim_token,
       m.claimed_by, m.dispatched_at, m.broker_message_id, m.dead_at, m.dead_reason, m.holds_group, m.message_id_generated
FROM outbox.message AS m;
COMMENT ON VIEW outbox.message_with_payload IS 'Each message with its payload, wherever that is stored.';

CREATE OR REPLACE VIEW outbox.dead_letter AS
SELECT id, message_id, destination, message_type, message_group, attempts, created_at, first_failed_at, dead_at, dead_reason,
       last_error_code, last_error, correlation_id, traceparent, headers, content_type, payload, holds_group
FROM outbox.message_with_payload
WHERE dead_at IS NOT NULL;

-- ---------------------------------------------------------------------------------------------------------
-- Inserting

-- Without enable_seqscan = off, a plan that a session made while the table was empty would keep scanning it.
CREATE FUNCTION outbox.store_message() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
AS $function$
DECLARE
    micros bigint := date_part('epoch', clock_timestamp()) * 1000000;
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        IF pg_relation_size('outbox.payload') > 0 THEN -- The same statement may have truncated it.
            TRUNCATE outbox.payload;
        END IF;
    ELSIF TG_OP = 'UPDATE' THEN
        RAISE WARNING USING MESSAGE = 'setting payload to NULL changes nothing, and its old value reads as NULL in this table',
            HINT = 'To compute a payload from the old one, read that from outbox.message_with_payload.';
    ELSIF NEW.payload IS NULL AND NEW.payload_bytes IS NULL THEN
        RAISE not_null_violation USING MESSAGE = 'payload must not be NULL', TABLE = TG_TABLE_NAME, COLUMN = 'payload';
    ELSIF NEW.message_id IS NULL OR NEW.message_id = '00000000-0000-0000-0000-000000000000' THEN
        -- UUID version 7 (RFC 9562): milliseconds, the version, 12 bits of finer time, then the variant and 62 random bits.
        NEW.message_id := encode(int8send((micros / 1000 << 16) + (7 << 12) + micros % 1000 * 4096 / 1000)
                                 || substr(uuid_send(gen_random_uuid()), 9), 'hex');
        NEW.message_id_generated := true;
    ELSIF current_setting('transaction_isolation') <> 'serializable' THEN -- There, this read would make producers conflict.
        IF EXISTS (SELECT FROM outbox.message AS m WHERE m.message_id = NEW.message_id AND m.destination = NEW.destination) THEN
            RETURN NEW; -- The index will reject this row, so its payload need not be stored.
        END IF;
    END IF;
    IF NEW.payload IS NOT NULL AND outbox.serves_since() >= 12 THEN -- Older programs look for the payload in the row.
        INSERT INTO outbox.payload (id, payload) VALUES (NEW.id, NEW.payload);
        NEW.payload_bytes := octet_length(NEW.payload);
        NEW.payload := NULL;
    END IF;
    RETURN NEW;
END
$function$;
COMMENT ON FUNCTION outbox.store_message IS 'Gives a new message its message id, and moves its payload to outbox.payload. Empties that table on TRUNCATE, and warns on an UPDATE of the payload.';

DROP TRIGGER message_id_given ON outbox.message;
DROP FUNCTION outbox.give_message_id;
CREATE TRIGGER message_inserted BEFORE INSERT ON outbox.message FOR EACH ROW EXECUTE FUNCTION outbox.store_message();
CREATE TRIGGER message_overwritten AFTER UPDATE OF payload OR TRUNCATE ON outbox.message
    WHEN (outbox.serves_since() >= 12) EXECUTE FUNCTION outbox.store_message();

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination    text,
    message_type   text,
    payload        text,
    message_group  text        DEFAULT NULL,
    message_id     uuid        DEFAULT NULL,
    headers        jsonb       DEFAULT NULL,
    available_at   timestamptz DEFAULT NULL,
    correlation_id text        DEFAULT NULL,
    traceparent    text        DEFAULT NULL,
    tracestate     text        DEFAULT NULL,
    content_type   text        DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
#variable_conflict use_column
DECLARE
    media_type  text := coalesce(content_type, 'application/json');
    refusal     text[] := outbox.check_message(destination, message_type, payload, message_group, headers, available_at,
                                               correlation_id, traceparent, media_type);
    enqueued_id bigint;
BEGIN
    IF refusal IS NOT NULL THEN
        RAISE EXCEPTION 'not enqueued: % %; allowed: %', refusal[1], refusal[2], refusal[3]
            USING ERRCODE = 'invalid_parameter_value', COLUMN = refusal[1],
                  HINT = format('For example %s => %s', refusal[1], refusal[4]);
    ELSIF message_id IS NULL THEN -- A generated id cannot conflict, and ON CONFLICT would cost a WAL record.
        INSERT INTO outbox.message AS m (destination, message_type, payload, message_group, headers, available_at,
                                         correlation_id, traceparent, tracestate, content_type)
        VALUES (destination, message_type, payload, message_group, coalesce(headers, '{}'), available_at,
                correlation_id, traceparent, tracestate, media_type)
        RETURNING m.id INTO STRICT enqueued_id;
        RETURN enqueued_id;
    END IF;

    INSERT INTO outbox.message AS m (destination, message_type, payload, message_group, message_id, headers, available_at,
                                     correlation_id, traceparent, tracestate, content_type)
    VALUES (destination, message_type, payload, message_group, message_id, coalesce(headers, '{}'), available_at,
            correlation_id, traceparent, tracestate, media_type)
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

-- These two only convert the payload now. The overload that they call converts the group.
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

-- ---------------------------------------------------------------------------------------------------------
-- Updating and deleting

CREATE FUNCTION outbox.delete_payloads(ids bigint[]) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $function$
    -- From the start of each run of ids up to the next message. This includes payloads whose row lost a race for its message id.
    DELETE FROM outbox.payload WHERE id = ANY (ARRAY(
        SELECT unnest(ARRAY(
            SELECT p.id FROM outbox.payload AS p
            WHERE p.id >= run.start
              AND p.id < coalesce((SELECT min(m.id) FROM outbox.message AS m WHERE m.id >= run.start AND m.id < run.next), run.next)
        ))
        FROM (SELECT start, lead(start, 1, 9223372036854775807) OVER (ORDER BY start) AS next
              FROM (SELECT unnest(ids) EXCEPT SELECT least(unnest(ids), 9223372036854775806) + 1) AS starts (start)) AS run
    ))
$function$;
COMMENT ON FUNCTION outbox.delete_payloads IS 'Deletes the payloads of these deleted messages. Anyone may call it, because it never deletes the payload of a message that exists.';

CREATE FUNCTION outbox.after_change() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $function$
DECLARE
    refusal text;
BEGIN
    IF TG_OP = 'DELETE' THEN
        PERFORM outbox.delete_payloads(ARRAY(SELECT id FROM deleted));
        SELECT 'delete a message that is neither dispatched nor dead; allowed: the owner' INTO refusal
        FROM deleted WHERE dead_at IS NULL AND dispatched_at IS NULL;
    ELSIF (OLD.dead_at IS NOT NULL AND NEW.dead_at IS NULL OR OLD.dispatched_at IS NOT NULL AND NEW.dispatched_at IS NULL)
          AND pg_has_role(to_regrole('outbox_admin')::oid, 'USAGE') IS NOT TRUE THEN
        refusal := 'redrive a message; allowed: outbox_admin';
    ELSIF OLD.dead_at IS NULL AND NEW.dead_at IS NOT NULL AND pg_has_role(to_regrole('outbox_relay')::oid, 'USAGE') IS NOT TRUE THEN
        refusal := 'mark a message dead; allowed: outbox_relay';
    END IF;
    IF refusal IS NOT NULL AND NOT pg_has_role((SELECT c.relowner FROM pg_class AS c WHERE c.oid = TG_RELID), 'USAGE') THEN
        RAISE insufficient_privilege USING MESSAGE = format('role %s may not %s', current_user, refusal);
    ELSIF OLD.payload IS NOT NULL AND NEW.payload IS NULL THEN
        RAISE not_null_violation USING MESSAGE = 'payload must not be NULL', TABLE = TG_TABLE_NAME, COLUMN = 'payload';
    ELSIF OLD.payload IS NULL AND NEW.payload IS NOT NULL THEN
        EXECUTE 'DELETE FROM outbox.payload WHERE id = $1' USING OLD.id;
    ELSIF OLD.id <> NEW.id THEN
        EXECUTE 'UPDATE outbox.payload SET id = $2 WHERE id = $1' USING OLD.id, NEW.id;
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.after_change IS 'Refuses changes that grants cannot tell apart, and makes outbox.payload follow a message that is deleted, overwritten or renumbered.';

DROP TRIGGER message_redrive ON outbox.message;
DROP TRIGGER message_dead ON outbox.message;
DROP TRIGGER message_unfinished ON outbox.message;
DROP FUNCTION outbox.allow_only;

CREATE TRIGGER message_updated AFTER UPDATE OF id, payload, dead_at, dispatched_at ON outbox.message
    FOR EACH ROW WHEN ((OLD.dead_at IS NULL) <> (NEW.dead_at IS NULL)
                       OR OLD.dispatched_at IS NOT NULL AND NEW.dispatched_at IS NULL
                       OR (OLD.payload IS NULL) <> (NEW.payload IS NULL)
                       OR OLD.id <> NEW.id)
    EXECUTE FUNCTION outbox.after_change();
COMMENT ON TRIGGER message_updated ON outbox.message IS 'AFTER, because Postgres locks every updated row for a BEFORE trigger, and writes that to the WAL.';

CREATE TRIGGER message_deleted AFTER DELETE ON outbox.message REFERENCING OLD TABLE AS deleted
    EXECUTE FUNCTION outbox.after_change();
-- Test suites often clean their tables with session_replication_role = replica.
ALTER TABLE outbox.message ENABLE ALWAYS TRIGGER message_overwritten, ENABLE ALWAYS TRIGGER message_deleted;

DROP TRIGGER message_audited ON outbox.message;
DROP TRIGGER message_lease_audited ON outbox.message;
CREATE CONSTRAINT TRIGGER message_audited
    AFTER UPDATE OF message_id, destination, available_at, first_failed_at, dead_at, holds_group,
                    locked_until, claim_token, attempts, lost_claims ON outbox.message
    DEFERRABLE INITIALLY DEFERRED FOR EACH ROW
    WHEN ((NEW.claim_token IS NOT DISTINCT FROM OLD.claim_token
           OR NEW.locked_until IS NULL
           OR NEW.locked_until > now() + interval '1 hour'
           OR NEW.attempts > OLD.attempts + 1
           OR NEW.lost_claims > OLD.lost_claims + 1
           OR NEW.message_id <> OLD.message_id
           OR NEW.destination <> OLD.destination
           OR NEW.holds_group <> OLD.holds_group
           OR NEW.available_at IS DISTINCT FROM OLD.available_at
           OR NEW.first_failed_at IS DISTINCT FROM OLD.first_failed_at
           OR NEW.dead_at IS DISTINCT FROM OLD.dead_at)
          AND NOT pg_has_role(to_regrole('outbox_relay')::oid, 'USAGE'))
    EXECUTE FUNCTION outbox.demand_audit();
COMMENT ON TRIGGER message_audited ON outbox.message IS 'An update that looks like a claim skips the role check, which would slow every claim.';

-- ---------------------------------------------------------------------------------------------------------
-- Rights

REVOKE EXECUTE ON FUNCTION outbox.store_message FROM PUBLIC;
GRANT EXECUTE ON FUNCTION outbox.delete_payloads TO PUBLIC;

-- Roles keep exactly the access to payloads that they had. Default privileges must not add any, and the view would bypass row security.
DO $grants$
DECLARE
    statement text;
BEGIN
    FOR statement IN
        WITH granted AS (
            SELECT c.relname, c.relrowsecurity, acl.attname, a.privilege_type,
                   CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS grantee
            FROM pg_catalog.pg_class AS c
            CROSS JOIN LATERAL (SELECT NULL::name AS attname, c.relacl AS items
                                UNION ALL SELECT attname, attacl FROM pg_catalog.pg_attribute WHERE attrelid = c.oid) AS acl
            CROSS JOIN aclexplode(acl.items) AS a
            WHERE c.oid = ANY (ARRAY['outbox.message', 'outbox.payload', 'outbox.message_with_payload']::regclass[])
              AND a.grantee <> c.relowner
        ), kept AS (
            SELECT * FROM granted WHERE relname = 'message' AND (NOT relrowsecurity OR grantee IN ('outbox_relay', 'outbox_admin'))
        )
        SELECT 'REVOKE ALL ON outbox.payload, outbox.message_with_payload FROM ' || grantee FROM granted WHERE relname <> 'message'
        UNION
        SELECT 'GRANT SELECT ON outbox.payload, outbox.message_with_payload TO ' || grantee
        FROM kept WHERE privilege_type = 'SELECT' AND attname IS NULL
        UNION
        SELECT format('GRANT SELECT (%I) ON %s TO %s', attname, 'outbox.message_with_payload', grantee)
        FROM kept
        WHERE privilege_type = 'SELECT'
          AND attname IN (SELECT attname FROM pg_catalog.pg_attribute WHERE attrelid = 'outbox.message_with_payload'::regclass)
          AND grantee IN (SELECT grantee FROM kept WHERE privilege_type = 'SELECT' AND attname = 'payload')
        UNION
        SELECT 'GRANT SELECT (id), UPDATE (id), DELETE ON outbox.payload TO ' || grantee -- For after_change.
        FROM kept WHERE privilege_type = 'UPDATE' AND coalesce(attname, 'payload') = 'payload'
        ORDER BY 1 DESC -- REVOKE first.
    LOOP
        EXECUTE statement;
    END LOOP;
END
$grants$;

-- ---------------------------------------------------------------------------------------------------------
-- The last step, which must wait until nothing depends on the old layout

CREATE FUNCTION outbox.finish_upgrade(force boolean DEFAULT false) RETURNS SETOF text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '200ms' SET check_function_bodies = off
AS $function$
DECLARE
    messages  CONSTANT regclass := 'outbox.message';
    installed record;
    obstacles text[] := '{}';
BEGIN
    -- Views and functions that sql/migrate-in has installed. They are edited in place, because users adapt them.
    FOR installed IN
        SELECT 'view ' || v.oid::regclass AS name,
               format('CREATE OR REPLACE VIEW %s %s AS %s', v.oid::regclass, 'WITH (' || array_to_string(v.reloptions, ', ') || ')',
                      replace(pg_get_viewdef(v.oid), format('FROM %s m', messages),
                              'FROM (SELECT * FROM outbox.message_with_payload WHERE message_id_generated IS NOT TRUE) m')) AS statement
        FROM pg_class AS v
        WHERE v.oid IN (SELECT t.tgrelid FROM pg_trigger AS t JOIN pg_proc AS f ON f.oid = t.tgfoid
                        WHERE f.pronamespace = to_regnamespace('migrate_in'))
          AND v.oid IN (SELECT r.ev_class FROM pg_rewrite AS r JOIN pg_depend AS d ON d.objid = r.oid AND d.refobjid = messages)
        UNION ALL
        SELECT 'function ' || f.oid::regprocedure,
               regexp_replace(
                   replace(pg_get_functiondef(f.oid), ':= message.payload',
                           ':= (SELECT m.payload FROM outbox.message_with_payload AS m WHERE m.id = message.id)'),
                   '("[^"]+"|[[:alnum:]_]+)[.]holds_row_id[(]m.message_id, m.id[)]',
                   $$(m.message_id_generated IS TRUE OR encode(uuid_send(m.message_id), 'hex') ^@ (lpad(to_hex(m.id), 12, '0') || '8'))$$, 'g')
        FROM pg_proc AS f
        WHERE f.pronamespace = to_regnamespace('migrate_in') AND strpos(f.prosrc, ':= message.payload') > 0
          AND strpos(translate(f.prosrc, '"', ''), translate(format('FROM %s AS m', messages), '"', '')) > 0
    LOOP
        BEGIN
            EXECUTE installed.statement;
        EXCEPTION WHEN insufficient_privilege OR lock_not_available THEN
            obstacles := obstacles || format('could not update %s: %s', installed.name, SQLERRM);
        END;
    END LOOP;

    obstacles := obstacles || ARRAY(
        SELECT CASE
            WHEN NOT (SELECT is_called FROM outbox.message_id_seq) AND pg_relation_size(messages) = 0
                 AND NOT EXISTS (SELECT FROM outbox.run)
            THEN NULL -- No program has used this outbox.
            WHEN (SELECT r.report ? 'payloads_apart' FROM outbox.run AS r WHERE r.function = 'relay' ORDER BY r.ended_at DESC LIMIT 1)
                 IS NOT TRUE
            THEN 'the new relay has not taken over yet: deploy the functions, and let the relay run'
            WHEN EXISTS (SELECT FROM outbox.run AS r WHERE NOT r.report ? 'payloads_apart' AND r.ended_at > now() - interval '2 minutes')
            THEN 'an older relay or purge ran less than two minutes ago'
        END
        UNION
        SELECT format('%s uses the column payload of %s, which will be NULL: use %s', pg_describe_object(d.classid, d.objid, 0), messages,
                      'outbox.message_with_payload'::regclass)
        FROM (
            SELECT d.classid, d.objid
            FROM pg_depend AS d
            JOIN pg_attribute AS a ON a.attrelid = d.refobjid AND a.attnum = d.refobjsubid
            WHERE d.refobjid = messages AND a.attname = 'payload' AND d.classid <> 'pg_trigger'::regclass
            EXCEPT
            SELECT d.classid, d.objid FROM pg_depend AS d WHERE d.refobjid = 'outbox.payload'::regclass
            UNION
            SELECT t.tableoid, t.oid
            FROM pg_trigger AS t
            JOIN pg_proc AS f ON f.oid = t.tgfoid
            WHERE t.tgrelid = messages AND f.proname NOT IN ('store_message', 'after_change')
              AND (f.prosrc ~* 'payload|[[:<:]](new|old) *([.][*]|[),]|::)' OR coalesce(t.tgoldtable, t.tgnewtable) IS NOT NULL)
        ) AS d
        UNION
        SELECT format('%s calls %s, which will be dropped', pg_describe_object(d.classid, d.objid, 0), d.refobjid::regproc)
        FROM pg_depend AS d
        WHERE d.refobjid IN ('outbox.holds_row_id'::regproc, 'outbox.row_id_in'::regproc)
        UNION
        SELECT format('publication %I would miss the payloads: add %s to it, and refresh its subscriptions', p.pubname,
                      'outbox.payload'::regclass)
        FROM pg_publication AS p
        WHERE p.oid IN (SELECT prpubid FROM pg_publication_rel WHERE prrelid = messages
                        EXCEPT SELECT prpubid FROM pg_publication_rel WHERE prrelid = 'outbox.payload'::regclass)
    );
    RETURN QUERY SELECT obstacle FROM unnest(obstacles) AS obstacle WHERE obstacle IS NOT NULL AND force IS NOT TRUE ORDER BY 1;
    IF NOT FOUND THEN
        CREATE OR REPLACE FUNCTION outbox.serves_since() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 12;
        -- Only now, because a transaction that began before the migration may still run the old enqueue, which calls them.
        DROP FUNCTION outbox.made_for, outbox.chosen_for, outbox.holds_row_id, outbox.row_id_in, outbox.finish_upgrade;
    END IF;
END
$function$;
COMMENT ON FUNCTION outbox.finish_upgrade IS 'Starts storing new payloads apart, which older programs cannot read, and drops itself. If it is too early, it returns the reasons instead.';
REVOKE EXECUTE ON FUNCTION outbox.finish_upgrade FROM PUBLIC;

CREATE OR REPLACE FUNCTION outbox.schema_version() RETURNS integer
LANGUAGE sql IMMUTABLE
RETURN 12;

DO $finish$
BEGIN
    -- A superuser may be migrating for the owner, who must own the new objects too.
    EXECUTE (SELECT string_agg(format('ALTER %s OWNER TO %s', object, c.relowner::regrole), '; ')
             FROM pg_catalog.pg_class AS c
             CROSS JOIN unnest(ARRAY['TABLE outbox.payload', 'VIEW outbox.message_with_payload', 'FUNCTION outbox.store_message',
                                     'FUNCTION outbox.delete_payloads', 'FUNCTION outbox.after_change',
                                     'FUNCTION outbox.finish_upgrade']) AS object
             WHERE c.oid = 'outbox.message'::regclass);
    -- A new outbox has nothing to wait for.
    IF pg_relation_size('outbox.message') = 0 THEN
        PERFORM outbox.finish_upgrade();
    END IF;
END
$finish$;
