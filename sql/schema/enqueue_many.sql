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

CREATE OR REPLACE FUNCTION outbox.check_keys(message jsonb) RETURNS text[]
LANGUAGE sql STABLE
AS $function$
    SELECT CASE
        WHEN jsonb_typeof(message) <> 'object' THEN
            ARRAY['destination', format('is missing from a JSON %s', jsonb_typeof(message)), 'a JSON object for each message', $$'orders'$$]
        WHEN message - '{destination, message_type, payload, payload_base64, message_group, message_id, headers, available_at,
                         correlation_id, traceparent, tracestate, content_type}'::text[] <> '{}' THEN
            ARRAY['keys', 'include an unknown one', 'the names of the arguments of enqueue, and payload_base64', 'message_group']
        WHEN message ->> 'payload_base64' IS NOT NULL AND message ->> 'payload' IS NOT NULL THEN
            ARRAY['payload', 'is given together with payload_base64', 'one of the two', $$'{"id": 42}'$$]
    END
$function$;
COMMENT ON FUNCTION outbox.check_keys IS 'Part of outbox.enqueue_many: why this JSON is no message, in the form of outbox.check_message; NULL if it is one.';

CREATE OR REPLACE FUNCTION outbox.enqueue_many(messages jsonb, is_strict boolean DEFAULT false) RETURNS bigint[]
LANGUAGE plpgsql
AS $function$
DECLARE
    refused          record;
    given            record;
    new_ids          bigint[];
    new_message_ids  uuid[];
    new_destinations text[];
    next_new         integer := 1;
    ids              bigint[] := '{}';
BEGIN
    IF messages IS NULL OR messages = '[]' THEN -- jsonb_agg returns NULL for no rows.
        RETURN ids;
    ELSIF jsonb_typeof(messages) <> 'array' THEN
        PERFORM outbox.refuse_message(ARRAY['messages', format('is a JSON %s', jsonb_typeof(messages)), 'a JSON array of objects',
                                            $$'[{"destination": "orders", "message_type": "order.placed.v1", "payload": {"id": 42}}]'$$]);
    END IF;

    SELECT m.number, outbox.check_keys(m.message) AS refusal INTO refused
    FROM jsonb_array_elements(messages) WITH ORDINALITY AS m (message, number)
    WHERE outbox.check_keys(m.message) IS NOT NULL
    LIMIT 1;
    IF NOT FOUND THEN
        IF jsonb_path_exists(messages, '$[*].payload_base64') THEN
            messages := outbox.encode_payloads(messages);
        END IF;
        SELECT m.ordinality AS number, refusal INTO refused
        FROM jsonb_populate_recordset(NULL::outbox.message, messages) WITH ORDINALITY AS m
        CROSS JOIN outbox.check_message(m.destination, m.message_type, m.payload, m.message_group, m.headers, m.available_at,
                                        m.correlation_id, m.traceparent, coalesce(m.content_type, 'application/json')) AS refusal
        WHERE NOT outbox.is_plain_message(m.destination, m.message_type, m.payload, m.message_group, m.headers, m.available_at,
                                          m.correlation_id, m.traceparent, m.content_type)
          AND refusal IS NOT NULL
        LIMIT 1;
    END IF;
    IF FOUND THEN
        PERFORM outbox.refuse_message(refused.refusal, format('messages[%s].', refused.number - 1));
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
