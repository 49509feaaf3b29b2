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

-- Only the default of is_strict matters. guard.sql explains the checks.
CREATE OR REPLACE FUNCTION outbox.enqueue_many(messages jsonb, is_strict boolean DEFAULT outbox.check_schema() IS NOT NULL) RETURNS bigint[]
LANGUAGE plpgsql
AS $function$
DECLARE
    witness          outbox.message[]; -- If this fails, run `outbox migrate`.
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
    -- jsonb_agg returns NULL for no rows.
    IF outbox.check_caller(CASE WHEN false THEN witness END) IS NULL AND (messages IS NULL OR messages = '[]') THEN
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
    WHERE checked.refusal IS NOT NULL
    LIMIT 1;
    IF FOUND THEN
        RAISE EXCEPTION 'not enqueued: messages[%].% %; allowed: %', refused_index, refusal[1], refusal[2], refusal[3]
            USING ERRCODE = 'invalid_parameter_value', COLUMN = refusal[1], HINT = format('For example %s => %s', refusal[1], refusal[4]);
    END IF;

    PERFORM outbox.lock_groups(array_agg(m.destination), array_agg(m.message_group), false)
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
            ids := array_append(ids, outbox.known_id(given.destination, given.message_id, given.message_type));
        END IF;
    END LOOP;
    RETURN ids;
END
$function$;
COMMENT ON FUNCTION outbox.enqueue_many IS 'Enqueues a JSON array of objects whose keys are the arguments of outbox.enqueue, and returns their ids in that order. Bytes go in payload_base64. With commit order, it locks the groups first. is_strict has no effect.';
