-- outbox.enqueue for a payload, a group or a correlation id that is not text. guard.sql explains the checks.

CREATE OR REPLACE FUNCTION outbox.group_text(message_group anynonarray) RETURNS text
LANGUAGE sql STABLE
AS $function$
    SELECT CASE WHEN rtrim(to_jsonb(message_group) #>> '{}') = message_group::text THEN message_group::text
                ELSE to_jsonb(message_group) #>> '{}' END
$function$;
COMMENT ON FUNCTION outbox.group_text IS 'Part of outbox.enqueue: a message group as text. A JSON string loses its quotes, and a char(n) its padding.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type text, payload text, message_group anycompatiblenonarray, message_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL, traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    witness outbox.message[]; -- If this fails, run `outbox migrate`.
BEGIN
    RETURN CASE WHEN outbox.check_caller(CASE WHEN false THEN witness END) IS NULL THEN
        outbox.enqueue(destination, message_type, payload, outbox.group_text(message_group), message_id, headers,
                       available_at, correlation_id, traceparent, tracestate, content_type)
    END;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, text, text, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text) IS
    'outbox.enqueue for a message group that is a number or a UUID.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type text, payload json, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL,
    traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    witness outbox.message[]; -- If this fails, run `outbox migrate`.
BEGIN
    RETURN CASE WHEN outbox.check_caller(CASE WHEN false THEN witness END) IS NULL THEN
        outbox.enqueue(destination, message_type, payload::text, outbox.group_text(message_group), message_id, headers,
                       available_at, correlation_id, traceparent, tracestate, content_type)
    END;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, text, json, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text) IS
    'outbox.enqueue for a payload of type json, whose text stays as it is.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type text, payload jsonb, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL,
    traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    witness outbox.message[]; -- If this fails, run `outbox migrate`.
BEGIN
    RETURN CASE WHEN outbox.check_caller(CASE WHEN false THEN witness END) IS NULL THEN
        outbox.enqueue(destination, message_type, payload::text, outbox.group_text(message_group), message_id, headers,
                       available_at, correlation_id, traceparent, tracestate, content_type)
    END;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, text, jsonb, anycompatiblenonarray, uuid, jsonb, timestamptz, text, text, text, text) IS
    'outbox.enqueue for a payload of type jsonb, which is sent as Postgres prints it.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type text, payload bytea, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL, correlation_id text DEFAULT NULL,
    traceparent text DEFAULT NULL,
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
    RETURN outbox.enqueue(destination, message_type, encoded.payload, outbox.group_text(message_group), message_id, encoded.headers,
                          available_at, correlation_id, traceparent, tracestate, encoded.content_type);
END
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
    correlation_id anynonarray DEFAULT NULL::text, traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
BEGIN
    RETURN CASE WHEN outbox.check_caller(CASE WHEN false THEN ARRAY[message_type] END) IS NULL THEN
        outbox.enqueue(destination, message_type::text, payload, outbox.group_text(message_group), message_id, headers,
                       available_at, to_jsonb(correlation_id) #>> '{}', traceparent, tracestate, content_type)
    END;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, outbox.fallback_text, text, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text) IS
    'outbox.enqueue for a payload of type text, and a correlation id that is a number or a UUID.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type outbox.fallback_text, payload json, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL,
    correlation_id anynonarray DEFAULT NULL::text, traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
BEGIN
    RETURN CASE WHEN outbox.check_caller(CASE WHEN false THEN ARRAY[message_type] END) IS NULL THEN
        outbox.enqueue(destination, message_type::text, payload::text, outbox.group_text(message_group), message_id, headers,
                       available_at, to_jsonb(correlation_id) #>> '{}', traceparent, tracestate, content_type)
    END;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, outbox.fallback_text, json, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text) IS
    'outbox.enqueue for a payload of type json, and a correlation id that is a number or a UUID.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type outbox.fallback_text, payload jsonb, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL,
    correlation_id anynonarray DEFAULT NULL::text, traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
BEGIN
    RETURN CASE WHEN outbox.check_caller(CASE WHEN false THEN ARRAY[message_type] END) IS NULL THEN
        outbox.enqueue(destination, message_type::text, payload::text, outbox.group_text(message_group), message_id, headers,
                       available_at, to_jsonb(correlation_id) #>> '{}', traceparent, tracestate, content_type)
    END;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, outbox.fallback_text, jsonb, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text) IS
    'outbox.enqueue for a payload of type jsonb, and a correlation id that is a number or a UUID.';

CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination text, message_type outbox.fallback_text, payload bytea, message_group anycompatiblenonarray DEFAULT NULL::text,
    message_id uuid DEFAULT NULL, headers jsonb DEFAULT NULL, available_at timestamptz DEFAULT NULL,
    correlation_id anynonarray DEFAULT NULL::text, traceparent text DEFAULT NULL,
    tracestate text DEFAULT outbox.check_schema(), content_type text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    encoded record;
BEGIN
    encoded := CASE WHEN outbox.check_caller(CASE WHEN false THEN ARRAY[message_type] END) IS NULL THEN
        outbox.encode_bytes(payload, headers, content_type)
    END;
    RETURN outbox.enqueue(destination, message_type::text, encoded.payload, outbox.group_text(message_group), message_id, encoded.headers,
                          available_at, to_jsonb(correlation_id) #>> '{}', traceparent, tracestate, encoded.content_type);
END
$function$;
COMMENT ON FUNCTION outbox.enqueue(text, outbox.fallback_text, bytea, anycompatiblenonarray, uuid, jsonb, timestamptz, anynonarray, text, text, text) IS
    'outbox.enqueue for a payload of type bytea, and a correlation id that is a number or a UUID.';
