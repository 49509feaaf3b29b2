-- What consumers call.

CREATE OR REPLACE FUNCTION outbox.receive(consumer text, message_id uuid) RETURNS boolean
LANGUAGE sql
AS $function$
    WITH taken AS (
        INSERT INTO outbox.inbox (consumer, message_id)
        VALUES (receive.consumer, receive.message_id)
        ON CONFLICT DO NOTHING
        RETURNING 1
    )
    SELECT EXISTS (SELECT FROM taken)
$function$;
COMMENT ON FUNCTION outbox.receive IS 'True the first time that a consumer takes a message, false for a copy. Call it in the transaction of the effect. Not for producers.';
