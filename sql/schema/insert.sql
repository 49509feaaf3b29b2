-- A repeated message id, and a payload of bytes. Producers call these functions through enqueue.sql and enqueue_many.sql.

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

CREATE OR REPLACE FUNCTION outbox.known_id(destination text, message_id uuid, message_type text) RETURNS bigint
LANGUAGE plpgsql
AS $function$
DECLARE
    first_id bigint;
BEGIN
    -- EXECUTE, because a plan kept from when the table was empty would scan it.
    EXECUTE 'SELECT coalesce(enqueued_as, id) FROM outbox.message WHERE message_id = $1 AND destination = $2'
        INTO first_id USING message_id, destination;
    IF first_id IS NULL THEN -- The first row is invisible to this transaction, or has just been deleted.
        RAISE EXCEPTION 'message % was enqueued to % by a concurrent transaction', message_id, destination
            USING ERRCODE = 'serialization_failure', HINT = 'Run the transaction again.';
    END IF;

    IF outbox.has_other_type(destination, message_id, message_type) THEN
        RAISE SQLSTATE 'OB002' USING COLUMN = 'message_id',
            MESSAGE = format('not enqueued: message_id %s already names a message of another type than %s in %s',
                             message_id, to_json(message_type), to_json(destination)),
            HINT = 'Give each event its own message_id, or pass none.';
    END IF;
    RETURN first_id;
END
$function$;
COMMENT ON FUNCTION outbox.known_id IS 'Part of outbox.enqueue: the id that the first enqueue of this message id returned. It raises OB002 if the type differs.';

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
