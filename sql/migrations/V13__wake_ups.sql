-- The relay can wake itself for what is due later, and may run many times a second.

SET lock_timeout = '3s';

CREATE TABLE outbox.wake (
    due_at timestamptz NOT NULL,
    CONSTRAINT wake_pkey PRIMARY KEY (due_at)
);
COMMENT ON TABLE outbox.wake IS 'The delayed wake messages that relays have sent, so that they send no more than needed. Deleting rows is safe.';
COMMENT ON COLUMN outbox.wake.due_at IS 'When the wake message arrives.';
GRANT SELECT, INSERT, DELETE ON outbox.wake TO outbox_relay;

DO $grants$
DECLARE
    login regrole;
BEGIN
    EXECUTE format('ALTER TABLE %s OWNER TO %s', 'outbox.wake',
                   (SELECT relowner::regrole FROM pg_catalog.pg_class WHERE oid = 'outbox.message'::regclass));
    -- Relays with direct grants.
    FOR login IN
        SELECT a.grantee
        FROM pg_catalog.pg_class AS c
        JOIN pg_catalog.pg_attribute AS col ON col.attrelid = c.oid AND col.attname = 'dispatched_at'
        CROSS JOIN aclexplode(c.relacl || col.attacl) AS a
        WHERE c.oid = 'outbox.message'::regclass AND a.privilege_type = 'UPDATE' AND a.grantee <> 0
    LOOP
        EXECUTE format('GRANT SELECT, INSERT, DELETE ON %s TO %s', 'outbox.wake', login);
    END LOOP;
END
$grants$;

CREATE OR REPLACE FUNCTION outbox.record_run(function text, run_by text, duration_ms bigint, error_code text, report jsonb)
RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '500ms' SET enable_seqscan = off
AS $function$
#variable_conflict use_column
BEGIN
    IF pg_is_in_recovery() OR current_setting('transaction_read_only') = 'on' THEN
        RETURN false;
    END IF;
    INSERT INTO outbox.run (function, run_by, started_at, ended_at, error_code, report)
    VALUES (function, left(run_by, 256), clock_timestamp() - least(greatest(duration_ms, 0), 31536000000) * interval '1 millisecond',
            clock_timestamp(), left(error_code, 256), report);
    -- Each call deletes up to a hundred rows, which keeps the table small at little cost. The new row always stays.
    DELETE FROM outbox.run WHERE id = ANY (ARRAY(
        SELECT id FROM outbox.run
        WHERE id = ANY (ARRAY(SELECT id FROM outbox.run WHERE function = record_run.function ORDER BY ended_at LIMIT 100))
          AND (ended_at < now() - interval '7 days' OR function = 'relay' AND id <= currval('outbox.run_id_seq') - 50000)
        FOR UPDATE SKIP LOCKED));
    RETURN true;
END
$function$;
COMMENT ON TABLE outbox.run IS 'The runs of the last seven days, but at most 50,000 of relays. Each function''s latest run stays. A run that was killed, or could not reach the database, has no row.';

CREATE OR REPLACE FUNCTION outbox.schema_version() RETURNS integer
LANGUAGE sql IMMUTABLE
RETURN 13;

RESET lock_timeout;
