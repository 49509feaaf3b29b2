-- What producers call to enqueue one message. Postgres prefers the first function, which takes text, for literals and untyped parameters.

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type text, payload text, message_group text DEFAULT NULL, message_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL, traceparent text DEFAULT NULL,
    tracestate text DEFAULT NULL, content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    refusal CONSTANT text[] := outbox.check_message(destination, message_type, payload, message_group, headers, available_at,
                                                    correlation_id, traceparent, coalesce(content_type, 'application/json'));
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
DO $domain$
BEGIN
    CREATE DOMAIN outbox.fallback_text AS text;
EXCEPTION WHEN duplicate_object THEN
    NULL; -- An earlier migration has created it.
END
$domain$;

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
    refusal CONSTANT text[] := outbox.check_message(destination, message_type, payload, message_group, headers, available_at,
                                                    correlation_id, traceparent, coalesce(content_type, 'application/json'));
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
