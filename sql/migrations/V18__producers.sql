-- Upgrades the outbox from schema version 17 to 18. Run it as the owner of the schema, in a transaction or not.
-- Producers and relays keep running. It reads no message, so it is quick however many there are.
DO $migration$
<<migration>>
DECLARE
    timeout_before  CONSTANT text := current_setting('lock_timeout');
    messages_before CONSTANT text := current_setting('client_min_messages');
    outbox_schema   oid;
    outbox_owner    regrole;
    old_functions   oid[];
    statement       text;
BEGIN

PERFORM pg_advisory_xact_lock(x'006f7574626f7821'::bigint); -- The lock of `outbox migrate`.
-- Reading a table also refreshes this session's cache of functions, which may be outdated after the wait for that lock.
IF NOT EXISTS (SELECT FROM pg_catalog.pg_proc WHERE oid = to_regprocedure('outbox.schema_version()')) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'this SQL upgrades an outbox of version 17, but found no outbox',
        HINT = '`outbox migrate --print-sql` prints the SQL for this database.';
ELSIF outbox.schema_version() >= 18 THEN
    EXIT migration;
ELSIF outbox.schema_version() < 17 THEN
    RAISE object_not_in_prerequisite_state USING
        MESSAGE = format('this SQL upgrades an outbox of version 17, but found version %s', outbox.schema_version()),
        HINT = format('`outbox migrate --print-sql --from %s` prints the SQL for this database.', outbox.schema_version());
END IF;
IF current_setting('transaction_timeout', true) IS NOT NULL THEN -- Since Postgres 17.
    SET LOCAL transaction_timeout = 0;
END IF;

SELECT relnamespace, relowner INTO outbox_schema, outbox_owner FROM pg_catalog.pg_class WHERE oid = 'outbox.message'::regclass;
old_functions := ARRAY(SELECT oid FROM pg_catalog.pg_proc WHERE pronamespace = outbox_schema);

-- begin sql/upgrade/lock.sql
-- Takes a migration's locks at the start of its transaction. Producers queue behind a lock that is waiting, so each try is short,
-- and they catch up between tries. After ten tries it fails with 55P03.
DO $lock$
BEGIN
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
SET LOCAL lock_timeout = '100ms';
SET LOCAL client_min_messages = warning;

-- ---------------------------------------------------------------------------------------------------------
-- The changes

-- At the default limit of 200, autovacuum sleeps for most of its cleanup after a long transaction. The owner's own limit stays.
IF NOT EXISTS (
    SELECT FROM pg_catalog.pg_class AS c CROSS JOIN pg_options_to_table(c.reloptions) AS setting
    WHERE c.oid = 'outbox.message'::regclass AND setting.option_name = 'autovacuum_vacuum_cost_limit'
) THEN
    ALTER TABLE outbox.message SET (autovacuum_vacuum_cost_limit = 1000);
END IF;

COMMENT ON COLUMN outbox.message.claimed_by IS 'Which relay claimed it last. Once it is set, outbox.cancel and outbox.reschedule are too late.';
COMMENT ON COLUMN outbox.message.tracestate IS 'W3C trace state of the producer; sent as an attribute if there is room.';

-- begin sql/schema/insert.sql
-- How a message gets into the table. Producers call these functions through enqueue.sql and enqueue_many.sql.

-- Postgres prepares each expression anew in every transaction. So a small, plain message is accepted by this one, and skips the many of
-- check_message. It must accept nothing that check_message refuses: 880 bytes and the attributes' names fit every limit.
-- Postgres inlines this function, so keep it one expression.
CREATE OR REPLACE FUNCTION outbox.is_plain_message(
    destination text, message_type text, payload text, message_group text, headers jsonb, available_at timestamptz,
    correlation_id text, traceparent text, content_type text
) RETURNS boolean
LANGUAGE sql STABLE
AS $function$
    SELECT (headers IS NULL AND available_at IS NULL AND payload <> '' AND destination <> '*'
            AND octet_length(destination) <@ int4range '[1, 128]'
            AND octet_length(message_type) <@ int4range '[1, 256]'
            AND (message_group IS NULL OR octet_length(message_group) <@ int4range '[1, 1024]')
            AND octet_length(concat(payload, message_type, correlation_id, traceparent, content_type)) <= 880
            AND concat(payload, message_type, correlation_id, traceparent, content_type)
                !~ E'[\\u0001-\\u0008\\u000B\\u000C\\u000E-\\u001F\\uFFFE\\uFFFF]') IS TRUE
$function$;
COMMENT ON FUNCTION outbox.is_plain_message IS 'Part of outbox.enqueue: whether a message is so small and plain that it needs no further check.';

-- It has the owner's rights, because a producer may not read a message's type.
CREATE OR REPLACE FUNCTION outbox.has_other_type(destination text, message_id uuid, message_type text) RETURNS boolean
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
AS $function$
    SELECT EXISTS (
        SELECT FROM outbox.message AS m
        WHERE m.message_id = has_other_type.message_id
          AND m.destination = has_other_type.destination COLLATE "C"
          AND m.message_type <> has_other_type.message_type COLLATE "C"
    )
$function$;
COMMENT ON FUNCTION outbox.has_other_type IS 'Part of outbox.enqueue: whether the destination has this message id for a message of another type.';

CREATE OR REPLACE FUNCTION outbox.repeated_id(destination text, message_id uuid, message_type text, is_strict boolean) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    first_id bigint;
    problem  text;
    hint     CONSTANT text := 'Give each event its own message_id. The function message_id_for derives one from a type and a key.';
BEGIN
    -- EXECUTE, because a plan kept from when the table was empty would scan it.
    EXECUTE 'SELECT id FROM outbox.message WHERE message_id = $1 AND destination = $2' INTO first_id USING message_id, destination;
    IF first_id IS NULL THEN -- The first row is invisible to this transaction, or has just been deleted.
        RAISE EXCEPTION 'message % was enqueued to % by a concurrent transaction', message_id, destination
            USING ERRCODE = 'serialization_failure', HINT = 'Run the transaction again.';
    END IF;

    IF outbox.has_other_type(destination, message_id, message_type) THEN
        problem := format('not enqueued: message_id %s already names a message of another type than %s in %s',
                          message_id, to_json(message_type), to_json(destination));
        IF is_strict THEN
            RAISE SQLSTATE 'OB002' USING MESSAGE = problem, COLUMN = 'message_id', HINT = hint;
        END IF;
        RAISE WARNING USING MESSAGE = problem, COLUMN = 'message_id', HINT = hint;
    END IF;
    RETURN first_id;
END
$function$;
COMMENT ON FUNCTION outbox.repeated_id IS 'Part of outbox.enqueue: the id of the row that already has this message id. If its type differs, it warns, or raises OB002 with is_strict.';

CREATE OR REPLACE FUNCTION outbox.insert_message(
    destination text, message_type text, payload text, message_group text, message_id uuid, headers jsonb, available_at timestamptz,
    correlation_id text, traceparent text, tracestate text, content_type text, is_strict boolean
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
#variable_conflict use_column
DECLARE
    enqueued_id bigint;
BEGIN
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

    IF enqueued_id IS NULL THEN
        RETURN outbox.repeated_id(destination, message_id, message_type, is_strict);
    END IF;
    RETURN enqueued_id;
END
$function$;
COMMENT ON FUNCTION outbox.insert_message IS 'Part of outbox.enqueue: inserts a message that has been checked, and returns its id.';

-- SQS and SNS carry only text. A binary content type always gets base64, so that its consumers need not handle two forms.
CREATE OR REPLACE FUNCTION outbox.encode_bytes(bytes bytea, OUT payload text, INOUT headers jsonb, INOUT content_type text)
LANGUAGE plpgsql STABLE
AS $function$
BEGIN
    IF (content_type IS NULL OR content_type ~* '^text/|[/+](json|xml) *(;|$)') AND headers -> 'content_transfer_encoding' IS NULL THEN
        BEGIN
            payload := convert_from(bytes, 'UTF8');
            IF content_type IS NULL THEN -- The default is JSON, so the cast must succeed.
                payload := payload::json::text;
            END IF;
            -- complete_message could take the second kind of text for hex.
            IF outbox.character_problem(payload) IS NULL AND NOT starts_with(payload, E'\\x') THEN
                RETURN;
            END IF;
        EXCEPTION WHEN data_exception OR statement_too_complex THEN
            NULL;
        END;
    END IF;
    payload := replace(encode(bytes, 'base64'), E'\n', '');
    headers := coalesce(headers, '{}') || '{"content_transfer_encoding": "base64"}';
    content_type := coalesce(content_type, 'application/octet-stream');
END
$function$;
COMMENT ON FUNCTION outbox.encode_bytes IS 'Part of outbox.enqueue: the payload, headers and content type for bytes. Text stays text. Anything else becomes base64, with the header content_transfer_encoding.';
-- end sql/schema/insert.sql

-- begin sql/schema/enqueue.sql
-- What producers call to enqueue one message. Postgres prefers the first function, which takes text, for literals and untyped parameters.

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type text, payload text, message_group text DEFAULT NULL, message_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL, traceparent text DEFAULT NULL,
    tracestate text DEFAULT NULL, content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    refusal text[];
BEGIN
    IF NOT outbox.is_plain_message(destination, message_type, payload, message_group, headers, available_at,
                                   correlation_id, traceparent, content_type)
    THEN
        refusal := outbox.check_message(destination, message_type, payload, message_group, headers, available_at,
                                        correlation_id, traceparent, coalesce(content_type, 'application/json'));
        IF refusal IS NOT NULL THEN
            RAISE EXCEPTION 'not enqueued: % %; allowed: %', refusal[1], refusal[2], refusal[3]
                USING ERRCODE = 'invalid_parameter_value', COLUMN = refusal[1],
                      HINT = format('For example %s => %s', refusal[1], refusal[4]);
        END IF;
    END IF;
    RETURN outbox.insert_message(destination, message_type, payload, message_group, message_id, headers, available_at,
                                 correlation_id, traceparent, tracestate, content_type, is_strict => false);
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, text, text, text, uuid, jsonb, timestamptz, text, text, text, text) IS
    'Enqueues a message in the caller''s transaction and returns its id; refuses one that could never be sent. Called again with the same message id and destination, it returns the first id and inserts nothing. It warns if the type differs.';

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

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type text, payload bytea, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL,
    traceparent text DEFAULT NULL, tracestate text DEFAULT NULL, content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT outbox.enqueue(destination, message_type, encoded.payload, message_group, message_id, encoded.headers, available_at,
                          correlation_id, traceparent, tracestate, encoded.content_type)
    FROM outbox.encode_bytes(payload, headers, content_type) AS encoded
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, text, bytea, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text) IS
    'outbox.enqueue for a payload of bytes. JSON and other text is sent as it is, and anything else as base64.';

-- The next four take a correlation id of any type, but not an untyped literal. Postgres prefers text to a domain, so it chooses one of
-- them only if no function above fits. With message_type as text, every call without a correlation id would be ambiguous.
CREATE DOMAIN outbox.fallback_text AS text;

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type outbox.fallback_text, payload text, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL,
    correlation_id anynonarray DEFAULT NULL::text, traceparent text DEFAULT NULL, tracestate text DEFAULT NULL, content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT outbox.enqueue(destination, message_type::text, payload, message_group, message_id, headers, available_at,
                          to_jsonb(correlation_id) #>> '{}', traceparent, tracestate, content_type)
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, outbox.fallback_text, text, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text) IS
    'outbox.enqueue for a payload of type text, and a correlation id that is a number or a UUID.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type outbox.fallback_text, payload json, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL,
    correlation_id anynonarray DEFAULT NULL::text, traceparent text DEFAULT NULL, tracestate text DEFAULT NULL, content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT outbox.enqueue(destination, message_type::text, payload, message_group, message_id, headers, available_at,
                          to_jsonb(correlation_id) #>> '{}', traceparent, tracestate, content_type)
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, outbox.fallback_text, json, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text) IS
    'outbox.enqueue for a payload of type json, and a correlation id that is a number or a UUID.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type outbox.fallback_text, payload jsonb, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL,
    correlation_id anynonarray DEFAULT NULL::text, traceparent text DEFAULT NULL, tracestate text DEFAULT NULL, content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT outbox.enqueue(destination, message_type::text, payload, message_group, message_id, headers, available_at,
                          to_jsonb(correlation_id) #>> '{}', traceparent, tracestate, content_type)
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, outbox.fallback_text, jsonb, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text) IS
    'outbox.enqueue for a payload of type jsonb, and a correlation id that is a number or a UUID.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type outbox.fallback_text, payload bytea, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL,
    correlation_id anynonarray DEFAULT NULL::text, traceparent text DEFAULT NULL, tracestate text DEFAULT NULL, content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT outbox.enqueue(destination, message_type::text, payload, message_group, message_id, headers, available_at,
                          to_jsonb(correlation_id) #>> '{}', traceparent, tracestate, content_type)
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, outbox.fallback_text, bytea, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text) IS
    'outbox.enqueue for a payload of type bytea, and a correlation id that is a number or a UUID.';

-- For libraries, because many drivers hide warnings. Like enqueue, it raises a refusal itself, so that the error has one line of context.
CREATE OR REPLACE FUNCTION outbox.enqueue_strict(
    destination text, message_type text, payload text, message_group text DEFAULT NULL, message_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL, traceparent text DEFAULT NULL,
    tracestate text DEFAULT NULL, content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    refusal text[];
BEGIN
    IF NOT outbox.is_plain_message(destination, message_type, payload, message_group, headers, available_at,
                                   correlation_id, traceparent, content_type)
    THEN
        refusal := outbox.check_message(destination, message_type, payload, message_group, headers, available_at,
                                        correlation_id, traceparent, coalesce(content_type, 'application/json'));
        IF refusal IS NOT NULL THEN
            RAISE EXCEPTION 'not enqueued: % %; allowed: %', refusal[1], refusal[2], refusal[3]
                USING ERRCODE = 'invalid_parameter_value', COLUMN = refusal[1],
                      HINT = format('For example %s => %s', refusal[1], refusal[4]);
        END IF;
    END IF;
    RETURN outbox.insert_message(destination, message_type, payload, message_group, message_id, headers, available_at,
                                 correlation_id, traceparent, tracestate, content_type, is_strict => true);
END
$function$;
COMMENT ON FUNCTION outbox.enqueue_strict(text, text, text, text, uuid, jsonb, timestamptz, text, text, text, text) IS
    'outbox.enqueue, but a known message id with another type raises the error OB002 instead of a warning.';

CREATE OR REPLACE FUNCTION outbox.enqueue_strict(
    destination text, message_type text, payload bytea, message_group text DEFAULT NULL, message_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL, traceparent text DEFAULT NULL,
    tracestate text DEFAULT NULL, content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT outbox.enqueue_strict(destination, message_type, encoded.payload, message_group, message_id, encoded.headers, available_at,
                                 correlation_id, traceparent, tracestate, encoded.content_type)
    FROM outbox.encode_bytes(payload, headers, content_type) AS encoded
$function$;
COMMENT ON FUNCTION outbox.enqueue_strict(text, text, bytea, text, uuid, jsonb, timestamptz, text, text, text, text) IS
    'outbox.enqueue_strict for a payload of bytes.';

-- The libraries compute the same id, so this must never change. It is the start of a SHA-256 hash, as a UUID of version 8 (RFC 9562).
CREATE OR REPLACE FUNCTION outbox.message_id_for(message_type text, key anycompatiblenonarray) RETURNS uuid
LANGUAGE plpgsql STABLE SET timezone = 'UTC'
AS $function$
DECLARE
    -- As for a message group, a JSON string loses its quotes, and a char(n) its padding.
    key_text CONSTANT text := CASE WHEN rtrim(to_jsonb(key) #>> '{}') = key::text THEN key::text ELSE to_jsonb(key) #>> '{}' END;
    hash     bytea := substr(sha256(convert_to(message_type || E'\n' || key_text, 'UTF8')), 1, 16);
BEGIN
    IF hash IS NULL THEN -- For a NULL, enqueue would draw a random id, and a retry would add the message again.
        RAISE invalid_parameter_value USING MESSAGE = 'no message id: the type or the key is NULL',
            HINT = $$For example message_id_for('order.placed.v1', 42)$$;
    END IF;
    hash := set_byte(hash, 6, (get_byte(hash, 6) & 15) | 128);
    hash := set_byte(hash, 8, (get_byte(hash, 8) & 63) | 128);
    RETURN encode(hash, 'hex')::uuid;
END
$function$;
COMMENT ON FUNCTION outbox.message_id_for IS 'A message id for the event of this type about this key, such as an order''s id. The same arguments always give the same id.';

CREATE OR REPLACE FUNCTION outbox.ids_of(message_id uuid) RETURNS SETOF bigint
LANGUAGE sql STABLE ROWS 1
AS $function$
    SELECT m.id FROM outbox.message AS m WHERE m.message_id = ids_of.message_id
$function$;
COMMENT ON FUNCTION outbox.ids_of IS 'The ids of the rows with this message id: one for each destination that it was enqueued to.';
-- end sql/schema/enqueue.sql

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
    -- Postgres turns bytes into hex when a plain INSERT or a cast makes them text. Hex is never JSON, so this restores the JSON in it.
    IF left(NEW.payload, 4) IN (E'\\x7b', E'\\x5b') AND NEW.content_type ~* '[/+]json *(;|$)' THEN
        BEGIN
            NEW.payload := convert_from(NEW.payload::bytea, 'UTF8')::json::text;
        EXCEPTION WHEN data_exception OR statement_too_complex THEN
            NULL;
        END;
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
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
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
    -- The redrive of versions 0.1.0 and 0.2.0 clears claimed_by, and outbox.cancel relies on it.
    IF OLD.claimed_by IS NOT NULL AND NEW.claimed_by IS NULL THEN
        UPDATE outbox.message AS m SET claimed_by = OLD.claimed_by WHERE m.id = NEW.id;
    END IF;
    RETURN NULL;
END
$function$;
COMMENT ON FUNCTION outbox.check_update IS 'After an UPDATE, refuses a row that breaks a rule, and a state change that this role may not make. It keeps claimed_by through a redrive.';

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
COMMENT ON FUNCTION outbox.check_delete IS 'After the DELETE of an unfinished message, refuses it unless the owner made it. Operators use outbox.discard_pending, and producers outbox.cancel.';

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

-- begin sql/schema/enqueue_many.sql
-- Many messages in one call. One INSERT writes them all, which is several times faster than a call of outbox.enqueue for each.

CREATE OR REPLACE FUNCTION outbox.encode_payloads(messages jsonb) RETURNS jsonb
LANGUAGE sql STABLE
AS $function$
    SELECT jsonb_agg(
        CASE WHEN message ->> 'payload_base64' IS NULL THEN message
             ELSE message || to_jsonb(outbox.encode_bytes(decode(message ->> 'payload_base64', 'base64'),
                                                          nullif(message -> 'headers', 'null'), message ->> 'content_type'))
        END ORDER BY number)
    FROM jsonb_array_elements(messages) WITH ORDINALITY AS given (message, number)
$function$;
COMMENT ON FUNCTION outbox.encode_payloads IS 'Part of outbox.enqueue_many: gives each message with payload_base64 the result of outbox.encode_bytes.';

CREATE OR REPLACE FUNCTION outbox.shape_problem(messages jsonb) RETURNS text
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    known_keys CONSTANT text[] := '{destination, message_type, payload, payload_base64, message_group, message_id, headers,
                                    available_at, correlation_id, traceparent, tracestate, content_type}';
BEGIN
    IF jsonb_typeof(messages) <> 'array' THEN
        RETURN format('messages is a JSON %s; allowed: a JSON array', jsonb_typeof(messages));
    END IF;
    RETURN (
        SELECT format('messages[%s]%s', number - 1, problem)
        FROM (
            SELECT number, CASE
                WHEN jsonb_typeof(message) <> 'object' THEN
                    format(' is a JSON %s; allowed: a JSON object', jsonb_typeof(message))
                WHEN message - known_keys <> '{}' THEN
                    format(' has the unknown key %s; allowed: %s',
                           (SELECT to_json(left(min(key), 64)) FROM jsonb_object_keys(message - known_keys) AS key),
                           array_to_string(known_keys, ', '))
                WHEN message ->> 'payload_base64' IS NOT NULL AND message ->> 'payload' IS NOT NULL THEN
                    ' has both payload and payload_base64; allowed: one of them'
                WHEN starts_with(message ->> 'payload_base64', E'\\x')
                     OR (starts_with(message ->> 'payload', E'\\x') AND substr(message ->> 'payload', 3) ~ '^[0-9a-f]+$'
                         AND coalesce(message ->> 'content_type', '') NOT ILIKE 'text/%') THEN
                    $$ has bytes that Postgres wrote in hex; allowed: the key payload_base64 with encode(bytes, 'base64')$$
            END AS problem
            FROM jsonb_array_elements(messages) WITH ORDINALITY AS given (message, number)
        ) AS checked
        WHERE problem IS NOT NULL
        LIMIT 1
    );
END
$function$;
COMMENT ON FUNCTION outbox.shape_problem IS 'Part of outbox.enqueue_many: why this JSON is not a list of messages; NULL if it is one.';

CREATE OR REPLACE FUNCTION outbox.enqueue_many(messages jsonb, is_strict boolean DEFAULT false) RETURNS bigint[]
LANGUAGE plpgsql
AS $function$
DECLARE
    problem          text;
    refusal          text[];
    refused_index    bigint;
    given            record;
    new_ids          bigint[];
    new_message_ids  uuid[];
    new_destinations text[];
    next_new         integer := 1;
    ids              bigint[] := '{}';
BEGIN
    IF messages IS NULL OR messages = '[]' THEN -- jsonb_agg returns NULL for no rows.
        RETURN ids;
    END IF;
    problem := outbox.shape_problem(messages);
    IF problem IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = 'not enqueued: ' || problem, COLUMN = 'messages',
            HINT = $$For example messages => '[{"destination": "orders", "message_type": "order.placed.v1", "payload": {"id": 42}}]'$$;
    END IF;
    IF jsonb_path_exists(messages, '$[*].payload_base64') THEN
        messages := outbox.encode_payloads(messages);
    END IF;

    SELECT m.ordinality - 1, checked.refusal INTO refused_index, refusal
    FROM jsonb_populate_recordset(NULL::outbox.message, messages) WITH ORDINALITY AS m
    CROSS JOIN outbox.check_message(m.destination, m.message_type, m.payload, m.message_group, m.headers, m.available_at,
                                    m.correlation_id, m.traceparent, coalesce(m.content_type, 'application/json')) AS checked (refusal)
    WHERE NOT outbox.is_plain_message(m.destination, m.message_type, m.payload, m.message_group, m.headers, m.available_at,
                                      m.correlation_id, m.traceparent, m.content_type)
      AND checked.refusal IS NOT NULL
    LIMIT 1;
    IF FOUND THEN
        RAISE EXCEPTION 'not enqueued: messages[%].% %; allowed: %', refused_index, refusal[1], refusal[2], refusal[3]
            USING ERRCODE = 'invalid_parameter_value', COLUMN = refusal[1], HINT = format('For example %s => %s', refusal[1], refusal[4]);
    END IF;

    PERFORM outbox.lock_groups(array_agg(m.destination), array_agg(m.message_group))
    FROM jsonb_to_recordset(messages) AS m (destination text, message_group text)
    WHERE m.message_group IS NOT NULL;

    -- Rows are inserted in the order given, so their ids ascend in that order.
    WITH inserted AS (
        INSERT INTO outbox.message AS m (destination, message_type, payload, message_group, message_id, headers, available_at,
                                         correlation_id, traceparent, tracestate, content_type)
        SELECT destination, message_type, payload, message_group, message_id, coalesce(headers, '{}'), available_at,
               correlation_id, traceparent, tracestate, coalesce(content_type, 'application/json')
        FROM jsonb_populate_recordset(NULL::outbox.message, messages)
        ON CONFLICT (message_id, destination) DO NOTHING
        RETURNING m.id, m.message_id, m.destination
    )
    SELECT array_agg(id), array_agg(message_id), array_agg(destination) INTO new_ids, new_message_ids, new_destinations
    FROM (SELECT * FROM inserted ORDER BY id) AS in_order;
    IF cardinality(new_ids) = jsonb_array_length(messages) THEN
        RETURN new_ids;
    END IF;

    -- Some message ids were known. Each message is either the next new row, or a repeat.
    FOR given IN SELECT * FROM jsonb_to_recordset(messages) AS m (destination text, message_id uuid, message_type text) LOOP
        IF nullif(given.message_id, '00000000-0000-0000-0000-000000000000') IS NULL
           OR (given.message_id = new_message_ids[next_new] AND given.destination = new_destinations[next_new])
        THEN
            ids := array_append(ids, new_ids[next_new]);
            next_new := next_new + 1;
        ELSE
            ids := array_append(ids, outbox.repeated_id(given.destination, given.message_id, given.message_type, is_strict));
        END IF;
    END LOOP;
    RETURN ids;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue_many IS 'Enqueues a JSON array of objects whose keys are the arguments of outbox.enqueue, and returns their ids in that order. Bytes go in payload_base64. It locks the groups first. With is_strict, it acts like outbox.enqueue_strict.';
-- end sql/schema/enqueue_many.sql

-- begin sql/schema/cancel.sql
-- Cancelling and rescheduling, in the producer's transaction.
--
-- The row's lock decides a race with a relay. A claim skips a locked row and the rest of its group. If the claim was first, the
-- producer waits for that one statement and is too late. A message stays too late for good, because its target may have it after
-- an expired lease or a failed request. So nothing may clear claimed_by, not even a redrive.
--
-- The functions for producers look the row up with the caller's rights, so row security applies. Only change_unclaimed has the owner's
-- rights, and it needs both of the row's ids.
--
-- A call with a message id looks again after not_found. The transaction that it waited for may have replaced the message.

CREATE OR REPLACE FUNCTION outbox.change_unclaimed(id bigint, message_id uuid, is_cancel boolean, available_at timestamptz) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
AS $function$
#variable_conflict use_variable
BEGIN
    IF NOT isfinite(available_at) THEN
        RAISE invalid_parameter_value USING MESSAGE = format('not rescheduled: available_at is %s; allowed: a finite time', available_at),
            COLUMN = 'available_at', HINT = $$For example available_at => now() + interval '1 hour'$$;
    END IF;

    PERFORM FROM outbox.message AS m
    WHERE m.id = id AND m.message_id = message_id
      AND m.attempts = 0 AND num_nonnulls(m.claimed_by, m.claim_token, m.locked_until, m.first_failed_at, m.dispatched_at, m.dead_at) = 0
    FOR UPDATE;

    IF FOUND AND is_cancel THEN
        DELETE FROM outbox.message AS m WHERE m.id = id;
    ELSIF FOUND THEN -- With a past time, the message would count as overdue.
        UPDATE outbox.message AS m SET available_at = greatest(available_at, now()) WHERE m.id = id;
    END IF;
    -- Postgres keeps the lock on a row that a claim changed during the wait. That would block the relay's mark until the caller commits.
    IF NOT FOUND THEN
        PERFORM outbox.undo_block();
    END IF;
    RETURN CASE WHEN is_cancel THEN 'cancelled' ELSE 'rescheduled' END;
EXCEPTION WHEN SQLSTATE 'OB001' THEN
    PERFORM FROM outbox.message AS m WHERE m.id = id AND m.message_id = message_id;
    RETURN CASE WHEN FOUND THEN 'too_late' ELSE 'not_found' END;
END
$function$;
COMMENT ON FUNCTION outbox.change_unclaimed IS 'Part of outbox.cancel and outbox.reschedule: deletes or reschedules a message that no relay has ever claimed.';

CREATE OR REPLACE FUNCTION outbox.cancel(id bigint) RETURNS text
LANGUAGE sql SET enable_seqscan = off
AS $function$
    SELECT coalesce((SELECT outbox.change_unclaimed(m.id, m.message_id, true, NULL)
                     FROM outbox.message AS m
                     WHERE m.id = cancel.id), 'not_found')
$function$;
COMMENT ON FUNCTION outbox.cancel(bigint) IS
    'Deletes the message with the id that outbox.enqueue returned, unless a relay has ever claimed it. Returns cancelled, too_late or not_found.';

CREATE OR REPLACE FUNCTION outbox.cancel(destination text, message_id uuid) RETURNS text
LANGUAGE plpgsql SET enable_seqscan = off
AS $function$
DECLARE
    found_id bigint;
    outcome  text;
BEGIN
    LOOP
        SELECT m.id INTO found_id FROM outbox.message AS m
        WHERE m.message_id = cancel.message_id AND m.destination = cancel.destination COLLATE "C" AND m.id IS DISTINCT FROM found_id;
        outcome := outbox.cancel(found_id);
        EXIT WHEN outcome <> 'not_found' OR found_id IS NULL;
    END LOOP;
    RETURN outcome;
END
$function$;
COMMENT ON FUNCTION outbox.cancel(text, uuid) IS 'outbox.cancel for a destination and a message id.';

CREATE OR REPLACE FUNCTION outbox.reschedule(id bigint, available_at timestamptz) RETURNS text
LANGUAGE sql SET enable_seqscan = off
AS $function$
    SELECT coalesce((SELECT outbox.change_unclaimed(m.id, m.message_id, false, reschedule.available_at)
                     FROM outbox.message AS m
                     WHERE m.id = reschedule.id), 'not_found')
$function$;
COMMENT ON FUNCTION outbox.reschedule(bigint, timestamptz) IS
    'Sets the earliest time to send a message, unless a relay has ever claimed it. NULL or a past time means now. Returns rescheduled, too_late or not_found.';

CREATE OR REPLACE FUNCTION outbox.reschedule(destination text, message_id uuid, available_at timestamptz) RETURNS text
LANGUAGE plpgsql SET enable_seqscan = off
AS $function$
DECLARE
    found_id bigint;
    outcome  text;
BEGIN
    LOOP
        SELECT m.id INTO found_id FROM outbox.message AS m
        WHERE m.message_id = reschedule.message_id AND m.destination = reschedule.destination COLLATE "C" AND m.id IS DISTINCT FROM found_id;
        outcome := outbox.reschedule(found_id, available_at);
        EXIT WHEN outcome <> 'not_found' OR found_id IS NULL;
    END LOOP;
    RETURN outcome;
END
$function$;
COMMENT ON FUNCTION outbox.reschedule(text, uuid, timestamptz) IS 'outbox.reschedule for a destination and a message id.';
-- end sql/schema/cancel.sql

-- begin sql/schema/testing.sql
-- What an application's tests call.

-- A visible row whose transaction is in progress is the caller's own, perhaps from a savepoint. xmin has only 32 bits, so its full
-- number is counted from the current transaction's. created_at leaves out older rows that the transaction has only changed.
CREATE OR REPLACE FUNCTION outbox.enqueued_in_transaction() RETURNS SETOF outbox.message
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    SELECT m.*
    FROM outbox.message AS m
    CROSS JOIN pg_current_xact_id_if_assigned() AS own (xact_id)
    WHERE CASE WHEN m.created_at = now() THEN
        pg_xact_status((own.xact_id::text::bigint + age(own.xact_id::xid) - age(m.xmin))::text::xid8) = 'in progress'
    END
    ORDER BY m.id
$function$;
COMMENT ON FUNCTION outbox.enqueued_in_transaction IS 'The messages that the current transaction has enqueued, for tests whose login may not read the table. It scans the whole table.';
-- end sql/schema/testing.sql

-- begin sql/schema/operators.sql
-- What operators and programs call. These functions have the owner's rights, and each does one narrow thing with them.

CREATE OR REPLACE FUNCTION outbox.discard_pending(ids bigint[], with_tried boolean, actor text, selection jsonb, reason text) RETURNS bigint
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    WITH locked AS MATERIALIZED (
        SELECT m.id
        FROM outbox.message AS m
        WHERE m.id = ANY (discard_pending.ids)
          AND CASE
              WHEN m.dead_at IS NOT NULL OR m.dispatched_at IS NOT NULL THEN false
              WHEN discard_pending.with_tried THEN m.locked_until IS NULL OR m.locked_until <= now()
              ELSE m.attempts = 0 AND m.first_failed_at IS NULL
          END
        FOR UPDATE OF m SKIP LOCKED
    ),
    discarded AS (
        DELETE FROM outbox.message AS m
        WHERE m.id = ANY (ARRAY(SELECT id FROM locked))
        RETURNING m.id, m.message_id
    ),
    counted AS (
        SELECT count(*) AS n_messages, jsonb_object_agg(id, message_id) AS message_ids
        FROM discarded
    ),
    audited AS (
        INSERT INTO outbox.audit (actor, action, selection, n_messages, reason, details)
        SELECT discard_pending.actor, 'discard', discard_pending.selection, n_messages, discard_pending.reason, message_ids
        FROM counted
        WHERE n_messages > 0
    )
    SELECT n_messages FROM counted
$function$;
COMMENT ON FUNCTION outbox.discard_pending IS 'Deletes pending messages for good, and writes that down. Returns how many.';

CREATE OR REPLACE FUNCTION outbox.reroute(
    ids bigint[], destination text, dead_until timestamptz, with_tried boolean, actor text, selection jsonb, reason text,
    OUT n_rerouted bigint, OUT n_there bigint
) RETURNS record
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    WITH locked AS MATERIALIZED (
        SELECT m.id, m.message_id, m.destination, m.message_group
        FROM outbox.message AS m
        WHERE m.id = ANY (reroute.ids)
          AND m.destination <> reroute.destination
          AND CASE
              WHEN reroute.dead_until IS NOT NULL THEN m.dead_at <= reroute.dead_until
              WHEN m.dead_at IS NOT NULL OR m.dispatched_at IS NOT NULL THEN false
              WHEN reroute.with_tried THEN m.locked_until IS NULL OR m.locked_until <= now()
              ELSE m.attempts = 0 AND m.first_failed_at IS NULL
          END
        FOR UPDATE OF m SKIP LOCKED
    ),
    there AS MATERIALIZED (
        SELECT locked.id
        FROM locked
        CROSS JOIN LATERAL outbox.ids_of(locked.message_id) AS copy (id)
        JOIN outbox.message AS m ON m.id = copy.id
        WHERE m.destination = reroute.destination
    ),
    movable AS MATERIALIZED (
        SELECT * FROM locked WHERE id NOT IN (SELECT id FROM there)
    ),
    -- Each group's unfinished messages, up to the first that cannot move now. One that the destination already has never
    -- moves and blocks nothing, even if it was in an earlier batch.
    unbroken AS MATERIALIZED (
        SELECT head.id
        FROM (
            SELECT destination, message_group, count(*) AS n_messages
            FROM movable
            WHERE message_group IS NOT NULL
              AND reroute.dead_until IS NULL
            GROUP BY destination, message_group
        ) AS of_group
        CROSS JOIN LATERAL (
            SELECT first.id, bool_and(first.id IN (SELECT id FROM movable)) OVER (ORDER BY first.id) AS is_unbroken
            FROM (
                SELECT m.id, m.message_group
                FROM outbox.message AS m
                WHERE m.destination >= of_group.destination
                  AND m.destination <= of_group.destination
                  AND m.message_group >= of_group.message_group
                  AND m.dispatched_at IS NULL
                  AND (m.dead_at IS NULL OR m.holds_group)
                  AND (m.id IN (SELECT id FROM movable) OR NOT EXISTS (
                      SELECT FROM outbox.ids_of(m.message_id) AS copy (id)
                      WHERE (SELECT c.destination FROM outbox.message AS c WHERE c.id = copy.id) = reroute.destination
                  ))
                ORDER BY m.destination, m.message_group, m.id
                LIMIT of_group.n_messages
            ) AS first
            WHERE first.message_group = of_group.message_group
        ) AS head
        WHERE head.is_unbroken
    ),
    rerouted AS (
        UPDATE outbox.message AS m
        SET destination = reroute.destination,
            attempts = 0,
            lost_claims = 0,
            locked_until = NULL,
            claim_token = NULL
        FROM movable
        WHERE m.id = movable.id
          AND (movable.message_group IS NULL
               OR reroute.dead_until IS NOT NULL
               OR movable.id IN (SELECT id FROM unbroken))
        RETURNING m.id, movable.destination AS old_destination
    ),
    counted AS (
        SELECT count(*) AS n_messages, jsonb_object_agg(id, old_destination) AS old_destinations
        FROM rerouted
    ),
    audited AS (
        INSERT INTO outbox.audit (actor, action, selection, n_messages, reason, details)
        SELECT reroute.actor, 'reroute', reroute.selection, n_messages, reroute.reason, old_destinations
        FROM counted
        WHERE n_messages > 0
    )
    SELECT n_messages, (SELECT count(*) FROM there)
    FROM counted
$function$;
COMMENT ON FUNCTION outbox.reroute IS 'Sends messages to another destination, and writes that down: the dead ones that died until then, which stay dead, or the pending ones if dead_until is NULL. Returns how many, and how many stay because that destination has their message id already.';

CREATE OR REPLACE FUNCTION outbox.next_ids(
    OUT table_name text, OUT sequence_name text, OUT next_id bigint, OUT last_id bigint
) RETURNS SETOF record
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET lock_timeout = '500ms'
AS $function$
DECLARE
    numbered record;
BEGIN
    FOR numbered IN
        SELECT c.relname, c.oid::regclass::text AS place, a.attname
        FROM pg_class AS message
        JOIN pg_class AS c ON c.relnamespace = message.relnamespace AND c.relkind = 'r'
            AND c.relname IN ('audit', 'message', 'run')
        JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attidentity <> '' AND NOT a.attisdropped
        WHERE message.oid = 'outbox.message'::regclass
        ORDER BY c.relname
    LOOP
        table_name := numbered.relname;
        sequence_name := pg_get_serial_sequence(numbered.place, numbered.attname);
        EXECUTE format('SELECT last_value + is_called::integer, (SELECT max(%I) FROM %s) FROM %s',
                       numbered.attname, numbered.place, sequence_name)
            INTO next_id, last_id;
        RETURN NEXT;
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.next_ids IS 'For each table whose ids the database makes: the next one, and the highest that is there.';

CREATE OR REPLACE FUNCTION outbox.oldest_transaction(
    OUT age_seconds double precision, OUT pid integer, OUT state text, OUT application_name text, OUT hidden_sessions bigint
) RETURNS record
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    SELECT oldest.age_seconds, oldest.pid, oldest.state, oldest.application_name, hidden.n_sessions
    FROM (
        SELECT count(*) AS n_sessions
        FROM pg_stat_activity AS a
        WHERE a.datname = current_database()
          AND a.pid <> pg_backend_pid()
          AND a.query = '<insufficient privilege>'
    ) AS hidden
    LEFT JOIN (
        SELECT extract(epoch FROM clock_timestamp() - a.xact_start)::double precision AS age_seconds,
               a.pid, a.state, a.application_name
        FROM pg_stat_activity AS a
        WHERE a.datname = current_database()
          AND a.backend_type = 'client backend'
          AND a.pid <> pg_backend_pid()
          AND a.xact_start IS NOT NULL
        ORDER BY a.xact_start
        LIMIT 1
    ) AS oldest ON true
$function$;
COMMENT ON FUNCTION outbox.oldest_transaction IS 'The oldest open transaction of this database, and how many sessions the owner of the schema is not allowed to look at.';

CREATE OR REPLACE FUNCTION outbox.record_run(function text, run_by text, duration_ms bigint, error_code text, report jsonb) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '500ms' SET enable_seqscan = off
AS $function$
#variable_conflict use_column
BEGIN
    IF pg_is_in_recovery() OR current_setting('transaction_read_only') = 'on' THEN
        RETURN false;
    END IF;
    INSERT INTO outbox.run (function, run_by, started_at, ended_at, error_code, report)
    VALUES (function, left(run_by, 256), clock_timestamp() - least(greatest(duration_ms, 0), 31536000000) * interval '1 millisecond',
            clock_timestamp(), left(error_code, 256), report);
    -- Each call deletes up to a hundred rows, which keeps the table small at little cost. The new row always stays.
    DELETE FROM outbox.run WHERE id = ANY (ARRAY(
        SELECT id FROM outbox.run
        WHERE id = ANY (ARRAY(SELECT id FROM outbox.run WHERE function = record_run.function ORDER BY ended_at LIMIT 100))
          AND (ended_at < now() - interval '7 days' OR function = 'relay' AND id <= currval('outbox.run_id_seq') - 50000)
        FOR UPDATE SKIP LOCKED));
    RETURN true;
END
$function$;
COMMENT ON FUNCTION outbox.record_run IS 'Writes down a run of the relay or the purge that has just ended, and forgets old ones. False where the database takes no writes.';
-- end sql/schema/operators.sql

-- begin sql/schema/version.sql
-- What every program checks at its start.

CREATE OR REPLACE FUNCTION outbox.schema_version() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 18;
COMMENT ON FUNCTION outbox.schema_version IS 'Number of the latest migration; every program checks it at its start.';

CREATE OR REPLACE FUNCTION outbox.serves_since() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 8;
COMMENT ON FUNCTION outbox.serves_since IS 'Number of the oldest migration whose programs still work with this outbox, so that functions can be deployed after a migration.';
-- end sql/schema/version.sql

-- ---------------------------------------------------------------------------------------------------------
-- Owners and rights

-- Everything new goes to the outbox's owner, because a superuser may be migrating for it. Each new function also loses what PUBLIC and
-- default privileges were given, so only the grants below apply.
EXECUTE format('ALTER DOMAIN %s OWNER TO %s', 'outbox.fallback_text'::regtype, outbox_owner);
FOR statement IN
    WITH created AS (
        SELECT f.oid::regprocedure AS name, f.proowner AS creator, coalesce(f.proacl, acldefault('f', f.proowner)) AS rights
        FROM pg_catalog.pg_proc AS f
        WHERE f.pronamespace = outbox_schema AND f.oid <> ALL (old_functions)
    ), steps AS (
        SELECT 1 AS step, format('REVOKE ALL ON FUNCTION %s FROM %s', name,
                                 CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END) AS command
        FROM created CROSS JOIN aclexplode(rights) AS a
        WHERE a.grantee <> creator
        UNION
        SELECT 2, format('ALTER FUNCTION %s OWNER TO %s', name, outbox_owner)
        FROM created
        WHERE creator <> outbox_owner
    )
    SELECT command FROM steps ORDER BY step
LOOP
    EXECUTE statement;
END LOOP;

-- Every role that may enqueue gets the new ways to do so, and the parts that enqueue now calls. That is outbox_producer, and logins
-- with direct grants. Only outbox_producer gets the right to cancel.
FOR statement IN
    SELECT DISTINCT format('GRANT EXECUTE ON FUNCTION %s TO %s', added.oid::regprocedure,
                           CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END)
    FROM pg_catalog.pg_proc AS enqueue
    CROSS JOIN aclexplode(coalesce(enqueue.proacl, acldefault('f', enqueue.proowner))) AS a
    JOIN pg_catalog.pg_proc AS added ON added.pronamespace = outbox_schema AND added.oid <> ALL (old_functions)
    WHERE enqueue.oid = ANY (old_functions) AND enqueue.proname = 'enqueue'
      AND added.proname NOT IN ('cancel', 'reschedule', 'change_unclaimed')
LOOP
    EXECUTE statement;
END LOOP;

GRANT EXECUTE ON FUNCTION
    outbox.cancel(bigint), outbox.cancel(text, uuid), outbox.reschedule(bigint, timestamptz), outbox.reschedule(text, uuid, timestamptz),
    outbox.change_unclaimed
    TO outbox_producer;

PERFORM set_config('lock_timeout', timeout_before, true), set_config('client_min_messages', messages_before, true);
END
$migration$;
