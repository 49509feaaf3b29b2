-- What producers call to enqueue one message. Postgres prefers this enqueue to those of enqueue_typed.sql for literals and untyped
-- parameters. guard.sql explains check_schema, check_caller and the witness.

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type text, payload text, message_group text DEFAULT NULL, message_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL, traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
#variable_conflict use_column
DECLARE
    witness outbox.message[]; -- If this fails, run `outbox migrate`.
    refusal CONSTANT text[] := CASE WHEN outbox.check_caller(CASE WHEN false THEN witness END) IS NULL THEN
        outbox.check_message(destination, message_type, payload, message_group, headers, available_at,
                             correlation_id, traceparent, coalesce(content_type, 'application/json'))
    END;
    enqueued_id bigint;
BEGIN
    IF refusal IS NOT NULL THEN
        RAISE EXCEPTION 'not enqueued: % %; allowed: %', refusal[1], refusal[2], refusal[3]
            USING ERRCODE = 'invalid_parameter_value', COLUMN = refusal[1], HINT = format('For example %s => %s', refusal[1], refusal[4]);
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
    IF enqueued_id IS NULL THEN
        RETURN outbox.known_id(destination, message_id, message_type);
    END IF;
    RETURN enqueued_id;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, text, text, text, uuid, jsonb, timestamptz, text, text, text, text) IS
    'Enqueues a message in the caller''s transaction and returns its id; refuses one that could never be sent. Called again with the same message id and destination, it returns the first id and inserts nothing. If the type differs, it raises the error OB002.';

CREATE OR REPLACE FUNCTION outbox.enqueue_strict(
    destination text, message_type text, payload text, message_group text DEFAULT NULL, message_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL, traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    witness outbox.message[]; -- If this fails, run `outbox migrate`.
BEGIN
    RETURN CASE WHEN outbox.check_caller(CASE WHEN false THEN witness END) IS NULL THEN
        outbox.enqueue(destination, message_type, payload, message_group, message_id, headers, available_at,
                       correlation_id, traceparent, tracestate, content_type)
    END;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue_strict(text, text, text, text, uuid, jsonb, timestamptz, text, text, text, text) IS
    'Another name for outbox.enqueue.';

CREATE OR REPLACE FUNCTION outbox.enqueue_strict(
    destination text, message_type text, payload bytea, message_group text DEFAULT NULL, message_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL, traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    witness outbox.message[]; -- If this fails, run `outbox migrate`.
    encoded record;
BEGIN
    encoded := CASE WHEN outbox.check_caller(CASE WHEN false THEN witness END) IS NULL THEN
        outbox.encode_bytes(payload, headers, content_type)
    END;
    RETURN outbox.enqueue(destination, message_type, encoded.payload, message_group, message_id, encoded.headers, available_at,
                          correlation_id, traceparent, tracestate, encoded.content_type);
END
$function$;
COMMENT ON FUNCTION outbox.enqueue_strict(text, text, bytea, text, uuid, jsonb, timestamptz, text, text, text, text) IS
    'Another name for outbox.enqueue with a payload of bytes.';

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
COMMENT ON FUNCTION outbox.message_id_for IS 'A message id for the event of this type about this key. The key must name that one event. The same arguments always give the same id.';

CREATE OR REPLACE FUNCTION outbox.ids_of(message_id uuid) RETURNS SETOF bigint
LANGUAGE sql STABLE ROWS 1
RETURN unnest(ARRAY(SELECT m.id FROM outbox.message AS m WHERE outbox.check_schema() IS NULL AND m.message_id = ids_of.message_id));
COMMENT ON FUNCTION outbox.ids_of IS 'The ids of the rows with this message id: one for each destination that it was enqueued to.';
