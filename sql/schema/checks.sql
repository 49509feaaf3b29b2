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
