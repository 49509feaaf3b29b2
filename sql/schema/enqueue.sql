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
