-- Functions that only an upgrade needs. A call that began before it keeps its old body, and that body names them.

-- An enqueue of version 8 that waits for the upgrade's lock calls these two after the upgrade has committed.
CREATE OR REPLACE FUNCTION outbox.holds_row_id(message_id uuid, id bigint) RETURNS boolean
LANGUAGE sql IMMUTABLE
AS $function$
    SELECT starts_with(encode(uuid_send(message_id), 'hex'), lpad(to_hex(id), 12, '0') || '8')
$function$;
COMMENT ON FUNCTION outbox.holds_row_id IS 'Kept for the enqueue of schema version 8. Whether that version generated this message id for this row.';

CREATE OR REPLACE FUNCTION outbox.chosen_for(message_id uuid, destination text) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT m.id FROM outbox.message AS m WHERE m.message_id = chosen_for.message_id AND m.destination = chosen_for.destination
$function$;
COMMENT ON FUNCTION outbox.chosen_for IS 'Kept for the enqueue of schema version 8. The id of the row with this message id and destination.';

-- An enqueue_many of version 18 or 19 that waits for the upgrade's lock calls this after the upgrade has committed.
CREATE OR REPLACE FUNCTION outbox.is_plain_message(
    destination text, message_type text, payload text, message_group text, headers jsonb, available_at timestamptz,
    correlation_id text, traceparent text, content_type text
) RETURNS boolean
LANGUAGE sql IMMUTABLE RETURN false;
COMMENT ON FUNCTION outbox.is_plain_message IS 'Kept for the enqueue of schema version 19. It returns false, so every message is checked.';

-- An enqueue of version 18 to 24 that waits for the upgrade's lock calls these two after the upgrade has committed.
CREATE OR REPLACE FUNCTION outbox.insert_message(
    destination text, message_type text, payload text, message_group text, message_id uuid, headers jsonb, available_at timestamptz,
    correlation_id text, traceparent text, tracestate text, content_type text, is_strict boolean
) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT outbox.enqueue(destination, message_type, payload, message_group, message_id, headers, available_at,
                          correlation_id, traceparent, tracestate, content_type)
$function$;
COMMENT ON FUNCTION outbox.insert_message IS 'Kept for the enqueue of schema version 24. It calls outbox.enqueue.';

CREATE OR REPLACE FUNCTION outbox.repeated_id(destination text, message_id uuid, message_type text, is_strict boolean) RETURNS bigint
LANGUAGE sql
AS $function$
    SELECT outbox.known_id(destination, message_id, message_type)
$function$;
COMMENT ON FUNCTION outbox.repeated_id IS 'Kept for the enqueue of schema version 24. It calls outbox.known_id.';
