-- An INSERT that repeats a row id failed on outbox.payload before its ON CONFLICT clause could act. Fixtures and restores do that.

SET lock_timeout = '3s';

CREATE OR REPLACE FUNCTION outbox.store_message() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
AS $function$
DECLARE
    micros bigint := date_part('epoch', clock_timestamp()) * 1000000;
    is_new boolean := NEW.message_id IS NULL; -- As outbox.enqueue inserts it, which never repeats a row id.
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        IF pg_relation_size('outbox.payload') > 0 THEN -- The same statement may have truncated it.
            TRUNCATE outbox.payload;
        END IF;
    ELSIF TG_OP = 'UPDATE' THEN
        RAISE WARNING USING MESSAGE = 'payload reads as NULL in this table: a new value is stored, but one that results in NULL is ignored',
            HINT = 'To compute a payload from the old one, read that from outbox.message_with_payload.';
    ELSIF NEW.payload IS NULL AND NEW.payload_bytes IS NULL THEN
        RAISE not_null_violation USING MESSAGE = 'payload must not be NULL', TABLE = TG_TABLE_NAME, COLUMN = 'payload';
    ELSIF NEW.message_id IS NULL OR NEW.message_id = '00000000-0000-0000-0000-000000000000' THEN
        -- UUID version 7 (RFC 9562): milliseconds, the version, 12 bits of finer time, then the variant and 62 random bits.
        NEW.message_id := encode(int8send((micros / 1000 << 16) + (7 << 12) + micros % 1000 * 4096 / 1000)
                                 || substr(uuid_send(gen_random_uuid()), 9), 'hex');
        NEW.message_id_generated := true;
    ELSIF current_setting('transaction_isolation') <> 'serializable' THEN -- There, this read would make producers conflict.
        IF EXISTS (SELECT FROM outbox.message AS m WHERE m.message_id = NEW.message_id AND m.destination = NEW.destination) THEN
            RETURN NEW; -- The index will reject this row, so its payload need not be stored.
        END IF;
    END IF;
    IF NEW.payload IS NULL OR outbox.serves_since() < 12 THEN -- Older programs look for the payload in the row.
        RETURN NEW;
    ELSIF is_new THEN
        INSERT INTO outbox.payload VALUES (NEW.id, NEW.payload);
    ELSIF current_setting('transaction_isolation') = 'serializable' THEN
        INSERT INTO outbox.payload VALUES (NEW.id, NEW.payload) ON CONFLICT DO NOTHING;
    ELSE -- ON CONFLICT would cost a WAL record, and miss a payload that is in its row.
        INSERT INTO outbox.payload SELECT NEW.id, NEW.payload WHERE NOT EXISTS (SELECT FROM outbox.message AS m WHERE m.id = NEW.id);
    END IF;
    IF FOUND THEN -- Otherwise the statement repeats a row id, and its own ON CONFLICT decides.
        NEW.payload_bytes := octet_length(NEW.payload);
        NEW.payload := NULL;
    END IF;
    RETURN NEW;
END
$function$;

-- Passing NULL as the message id spares the trigger a lookup, which is a tenth of the call.
CREATE OR REPLACE FUNCTION outbox.enqueue(
    destination    text,
    message_type   text,
    payload        text,
    message_group  text        DEFAULT NULL,
    message_id     uuid        DEFAULT NULL,
    headers        jsonb       DEFAULT NULL,
    available_at   timestamptz DEFAULT NULL,
    correlation_id text        DEFAULT NULL,
    traceparent    text        DEFAULT NULL,
    tracestate     text        DEFAULT NULL,
    content_type   text        DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql
AS $function$
#variable_conflict use_column
DECLARE
    media_type  text := coalesce(content_type, 'application/json');
    refusal     text[] := outbox.check_message(destination, message_type, payload, message_group, headers, available_at,
                                               correlation_id, traceparent, media_type);
    enqueued_id bigint;
BEGIN
    IF refusal IS NOT NULL THEN
        RAISE EXCEPTION 'not enqueued: % %; allowed: %', refusal[1], refusal[2], refusal[3]
            USING ERRCODE = 'invalid_parameter_value', COLUMN = refusal[1],
                  HINT = format('For example %s => %s', refusal[1], refusal[4]);
    ELSIF message_id IS NULL THEN -- A generated id cannot conflict, and ON CONFLICT would cost a WAL record.
        INSERT INTO outbox.message AS m (destination, message_type, payload, message_group, message_id, headers, available_at,
                                         correlation_id, traceparent, tracestate, content_type)
        VALUES (destination, message_type, payload, message_group, NULL, coalesce(headers, '{}'), available_at,
                correlation_id, traceparent, tracestate, media_type)
        RETURNING m.id INTO STRICT enqueued_id;
        RETURN enqueued_id;
    END IF;

    INSERT INTO outbox.message AS m (destination, message_type, payload, message_group, message_id, headers, available_at,
                                     correlation_id, traceparent, tracestate, content_type)
    VALUES (destination, message_type, payload, message_group, message_id, coalesce(headers, '{}'), available_at,
            correlation_id, traceparent, tracestate, media_type)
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

CREATE OR REPLACE FUNCTION outbox.schema_version() RETURNS integer
LANGUAGE sql IMMUTABLE
RETURN 14;

RESET lock_timeout;
