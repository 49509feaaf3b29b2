-- What outbox.enqueue refuses. shared/outbox/src/check.rs has the same rules for the relay.

-- In every transaction, Postgres prepares each expression anew when it first reaches it. That costs more than evaluating it. So each
-- step starts with one short test, and the details and the wording are in statements that a valid message rarely reaches.
CREATE OR REPLACE FUNCTION outbox.check_message(
    destination text, message_type text, payload text, message_group text, headers jsonb, available_at timestamptz,
    correlation_id text, traceparent text, content_type text
) RETURNS text[]
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    sent_text text := concat(payload, message_type, correlation_id, traceparent, content_type);
    problem   text;
    own_names text[];
    header    record;
    n_headers integer;
    n_bytes   integer;
    max_bytes integer;
    accepted  text[]; -- NULL. Returning a variable needs no expression.
BEGIN
    -- 1. The arguments other than the headers.
    problem := CASE
        WHEN (char_length(destination) <@ int4range '[1, 128]') IS NOT TRUE THEN 'destination'
        WHEN destination = '*' THEN 'wildcard'
        WHEN (char_length(message_type) <@ int4range '[1, 256]') IS NOT TRUE THEN 'message_type'
        WHEN (payload <> '') IS NOT TRUE THEN 'payload'
        WHEN NOT octet_length(message_group) <@ int4range '[1, 1024]' THEN 'message_group'
        WHEN NOT isfinite(available_at) THEN 'available_at'
        WHEN sent_text ~ E'[\\u0001-\\u0008\\u000B\\u000C\\u000E-\\u001F\\uFFFE\\uFFFF]' THEN 'character'
    END;
    IF problem IS NOT NULL THEN
        RETURN CASE problem
            WHEN 'destination' THEN ARRAY['destination', outbox.length_problem(destination), '1 to 128 characters', $$'orders'$$]
            WHEN 'wildcard' THEN ARRAY['destination', 'is *, which stands for all destinations', 'the name of one', $$'orders'$$]
            WHEN 'message_type' THEN
                ARRAY['message_type', outbox.length_problem(message_type), '1 to 256 characters', $$'order.placed.v1'$$]
            WHEN 'payload' THEN ARRAY['payload', outbox.length_problem(payload), '1 byte or more', $$'{"id": 42}'$$]
            WHEN 'message_group' THEN
                ARRAY['message_group', outbox.length_problem(message_group), '1 to 1024 bytes, or NULL for no order', $$'customer-7'$$]
            WHEN 'available_at' THEN
                ARRAY['available_at', format('is %s', available_at), 'any finite time, also in the past', $$now() + interval '1 hour'$$]
            WHEN 'character' THEN (
                SELECT ARRAY[argument, wording, 'tab, line feed, carriage return, and U+0020 and above except U+FFFE and U+FFFF', example]
                FROM (VALUES (1, 'payload', payload, $$'{"id": 42}'$$),
                             (2, 'message_type', message_type, $$'order.placed.v1'$$),
                             (3, 'correlation_id', correlation_id, $$'order-42'$$),
                             (4, 'traceparent', traceparent, $$'00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01'$$),
                             (5, 'content_type', content_type, $$'application/json'$$)) AS given (place, argument, value, example)
                CROSS JOIN outbox.character_problem(value) AS wording
                WHERE wording IS NOT NULL
                ORDER BY place
                LIMIT 1)
        END;
    END IF;

    -- 2. The headers. This test must catch everything that the block below it refuses, and may catch more.
    -- A number below 1e20 with up to 18 decimals has at most 38 digits. Without the flag s, [^...] would not match a line feed.
    IF headers <> '{}' THEN
        sent_text := sent_text || headers::text; -- Headers are at least as long in JSON as they are in attributes.
        IF jsonb_typeof(headers) <> 'object'
           OR jsonb_array_length(jsonb_path_query_array(headers, '$.*')) > 8
           OR jsonb_exists_any(headers, '{"", message_id, message_type, content_type, correlation_id, traceparent}')
           OR octet_length(headers::text) > 256 AND jsonb_path_exists(headers, '$.keyvalue().key ? (@ like_regex "^.{64}")', '{}', true)
           OR jsonb_path_exists(headers, E'strict $.keyvalue() ? (
                  @.key like_regex "[^A-Za-z0-9_-]" flag "s"
                      && @.key like_regex "[^A-Za-z0-9_.-]|^([Aa][Ww][Ss]|[Aa][Mm][Aa][Zz][Oo][Nn])?[.]|[.]$|[.][.]" flag "s"
                  || !(@.value.type() == "string" && @.value != ""
                           && !(@.value like_regex "[\\\\u0001-\\\\u0008\\\\u000B\\\\u000C\\\\u000E-\\\\u001F\\\\uFFFE\\\\uFFFF]")
                       || @.value.type() == "number" && @.value.abs() < 1e20 && @.value % 1e-18 == 0))', '{}', true)
        THEN
            IF jsonb_typeof(headers) <> 'object' THEN
                RETURN ARRAY['headers', format('is a JSON %s', jsonb_typeof(headers)),
                             'a JSON object of strings and numbers', $$'{"tenant": "acme"}'$$];
            END IF;
            own_names := ARRAY['message_id', 'message_type',
                               CASE WHEN content_type <> '' THEN 'content_type' END,
                               CASE WHEN correlation_id <> '' THEN 'correlation_id' END,
                               CASE WHEN traceparent <> '' THEN 'traceparent' END];
            n_headers := 0;
            FOR header IN SELECT key, jsonb_typeof(value) AS kind, value #>> '{}' AS value FROM jsonb_each(headers) LOOP
                problem := outbox.header_name_problem(header.key, own_names);
                IF problem IS NOT NULL THEN
                    RETURN ARRAY['headers', format('has the name %s, which %s', to_json(left(header.key, 64)), problem),
                                 'names of 1 to 256 of the characters A-Z a-z 0-9 _ - and single periods inside',
                                 $$'{"tenant.id": "acme"}'$$];
                END IF;
                problem := outbox.header_value_problem(header.kind, header.value);
                IF problem IS NOT NULL THEN
                    RETURN ARRAY['headers', format('entry %s %s', to_json(header.key), problem),
                                 'a non-empty string, or a number of up to 38 digits between 1e-128 and 1e126',
                                 $$'{"tenant": "acme", "amount": 1.10}'$$];
                END IF;
                n_headers := n_headers + 1;
            END LOOP;
            IF n_headers > 8 THEN
                RETURN ARRAY['headers', format('has %s entries', n_headers),
                             '8, because SQS takes 10 attributes, and message_id and message_type use two',
                             $$'{"tenant": "acme"}'$$];
            END IF;
        END IF;
    END IF;

    -- 3. The size. The relay's own attributes add at most 125 bytes to the text, and no destination's limit is below 1024.
    IF octet_length(sent_text) <= 1024 - 125 THEN
        RETURN accepted;
    END IF;
    max_bytes := outbox.most_bytes(destination);
    IF octet_length(sent_text) <= least(max_bytes, 1048576) - 125 THEN
        RETURN accepted;
    END IF;

    -- An attribute counts with its name, its value, and six bytes for `String` or `Number`. A message id has 36 bytes.
    -- The relay's own attributes fill the ten places that the headers leave, in this order. Empty ones are not sent.
    n_headers := (SELECT count(*) FROM jsonb_object_keys(headers));
    SELECT octet_length(payload) + sum(octet_length(key) + 6 + value_bytes) INTO n_bytes
    FROM (
        SELECT key, octet_length(value) AS value_bytes FROM jsonb_each_text(headers)
        UNION ALL
        (SELECT key, value_bytes
         FROM (VALUES (1, 'message_id', 36),
                      (2, 'message_type', octet_length(message_type)),
                      (CASE WHEN content_type = 'application/json' THEN 6 ELSE 3 END, 'content_type', octet_length(content_type)),
                      (4, 'correlation_id', octet_length(correlation_id)),
                      (5, 'traceparent', octet_length(traceparent))) AS own (place, key, value_bytes)
         WHERE value_bytes > 0
         ORDER BY place
         LIMIT 10 - n_headers)
    ) AS attributes;

    IF n_bytes > max_bytes THEN
        RETURN ARRAY['payload', format('has %s bytes, %s with all attributes', octet_length(payload), n_bytes),
                     format('%s bytes with all attributes (outbox.destination.max_bytes). ', max_bytes)
                         || 'A queue or topic can get a larger body through S3: give the destination a claim_check, then raise that limit '
                         || '(docs/guides/large-messages.md)',
                     $$'{"s3_key": "exports/2031.json"}'$$];
    END IF;
    -- Above 1 MiB the body goes to S3, and the attributes are sent with a pointer to it. One of the ten holds the body's size.
    IF n_bytes > 1048576 AND n_bytes - octet_length(payload) > 1046528 THEN
        RETURN ARRAY['headers', format('have %s bytes with the relay''s own attributes', n_bytes - octet_length(payload)),
                     '1046528 bytes together; only a payload can go to S3', $$'{"tenant": "acme"}'$$];
    END IF;
    IF n_bytes > 1048576 AND n_headers > 7 THEN
        RETURN ARRAY['headers', format('has %s entries', n_headers), '7 if the message has more than 1048576 bytes',
                     $$'{"tenant": "acme"}'$$];
    END IF;
    RETURN accepted;
END
$function$;
COMMENT ON FUNCTION outbox.check_message IS 'Part of outbox.enqueue: why a message could never be sent, as the argument, what is wrong, what is allowed and an example; NULL if it could.';

-- PL/pgSQL keeps the query's plan. An SQL function would plan it in every transaction.
CREATE OR REPLACE FUNCTION outbox.most_bytes(destination text) RETURNS integer
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
DECLARE
    own_limit integer;
BEGIN
    SELECT state.max_bytes INTO own_limit FROM outbox.destination AS state WHERE state.name = most_bytes.destination COLLATE "C";
    RETURN coalesce(own_limit, 1048576);
END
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
