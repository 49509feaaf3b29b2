-- What consumers call.

CREATE OR REPLACE FUNCTION outbox.do_receive(consumer text, message_id uuid) RETURNS boolean
LANGUAGE sql
AS $function$
    WITH taken AS (
        INSERT INTO outbox.inbox (consumer, message_id)
        VALUES (do_receive.consumer, do_receive.message_id)
        ON CONFLICT DO NOTHING
        RETURNING 1
    )
    SELECT EXISTS (SELECT FROM taken)
$function$;
COMMENT ON FUNCTION outbox.do_receive IS 'Part of outbox.receive: all but the check of the schema.';

CREATE OR REPLACE FUNCTION outbox.receive(consumer text, message_id uuid) RETURNS boolean
LANGUAGE sql
RETURN CASE WHEN outbox.check_schema() IS NULL THEN outbox.do_receive(consumer, message_id) END;
