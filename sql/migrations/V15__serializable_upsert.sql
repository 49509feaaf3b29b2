-- In a serializable transaction, ON CONFLICT DO UPDATE SET payload = EXCLUDED.payload failed or kept the old payload.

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
        -- If this can be an upsert, the payload stays in the row, where EXCLUDED finds it.
        INSERT INTO outbox.payload SELECT NEW.id, NEW.payload WHERE NOT has_column_privilege(session_user, TG_RELID, 'payload', 'UPDATE')
        ON CONFLICT DO NOTHING;
    ELSE -- ON CONFLICT would cost a WAL record, and miss a payload that is in its row.
        INSERT INTO outbox.payload SELECT NEW.id, NEW.payload WHERE NOT EXISTS (SELECT FROM outbox.message AS m WHERE m.id = NEW.id);
    END IF;
    IF FOUND THEN -- Otherwise the statement's own ON CONFLICT decides.
        NEW.payload_bytes := octet_length(NEW.payload);
        NEW.payload := NULL;
    END IF;
    RETURN NEW;
END
$function$;

CREATE OR REPLACE FUNCTION outbox.schema_version() RETURNS integer
LANGUAGE sql IMMUTABLE
RETURN 15;

RESET lock_timeout;
