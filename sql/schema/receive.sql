-- What consumers call.

CREATE OR REPLACE FUNCTION outbox.do_receive(consumer text, message_id uuid) RETURNS boolean
LANGUAGE plpgsql
AS $function$
BEGIN
    INSERT INTO outbox.inbox (consumer, message_id)
    VALUES (do_receive.consumer, do_receive.message_id)
    ON CONFLICT DO NOTHING;
    IF FOUND THEN
        RETURN true;
    END IF;

    -- A handler that finds the row which do_receive_for guards would skip its work, and the message would count as handled.
    IF current_setting('outbox_locks.guarded', true) = concat_ws(' ', 'outbox.inbox'::regclass::oid, message_id, consumer) THEN
        PERFORM FROM pg_catalog.pg_cursors WHERE name = 'outbox_inbox';
        IF FOUND THEN
            RAISE SQLSTATE 'OB004' USING MESSAGE = 'the inbox has already received this message: remove the call of receive from the handler';
        END IF;
    END IF;
    RETURN false;
END
$function$;
COMMENT ON FUNCTION outbox.do_receive IS 'Part of outbox.receive: all but the check of the schema.';

CREATE OR REPLACE FUNCTION outbox.receive(consumer text, message_id uuid) RETURNS boolean
LANGUAGE sql
RETURN CASE WHEN outbox.check_schema() IS NULL THEN outbox.do_receive(consumer, message_id) END;

CREATE OR REPLACE FUNCTION outbox.do_receive_for(consumer text, message_id uuid, keep interval, guard boolean) RETURNS boolean
LANGUAGE plpgsql
AS $function$
DECLARE
    row_key CONSTANT text := concat_ws(' ', 'outbox.inbox'::regclass::oid, message_id, consumer);
BEGIN
    IF keep <= interval '0' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'keep must be longer than zero, or NULL to keep the row forever';
    END IF;

    INSERT INTO outbox.inbox (consumer, message_id, expires_at)
    VALUES (do_receive_for.consumer, do_receive_for.message_id, now() + keep)
    ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        -- As in do_receive.
        IF current_setting('outbox_locks.guarded', true) = row_key THEN
            PERFORM FROM pg_catalog.pg_cursors WHERE name = 'outbox_inbox';
            IF FOUND THEN
                RAISE SQLSTATE 'OB004' USING MESSAGE = 'the inbox has already received this message: remove the call of receive_for from the handler';
            END IF;
        END IF;
        RETURN false;
    END IF;

    -- Postgres runs a held cursor at the commit, and this one fails. So a handler cannot commit the row with half of its work.
    -- The setting says which row the cursor guards.
    IF guard THEN
        EXECUTE 'DECLARE outbox_inbox CURSOR WITH HOLD FOR SELECT pg_catalog.current_setting(''a handler of the inbox must not commit'')';
        IF has_function_privilege('set_config(text, text, boolean)'::regprocedure, 'EXECUTE') THEN
            PERFORM set_config('outbox_locks.guarded', row_key, true);
        ELSE
            EXECUTE format('SET LOCAL outbox_locks.guarded = %L', row_key);
        END IF;
    END IF;
    RETURN true;
END
$function$;
COMMENT ON FUNCTION outbox.do_receive_for IS 'Part of outbox.receive_for: all but the check of the schema.';

CREATE OR REPLACE FUNCTION outbox.receive_for(consumer text, message_id uuid, keep interval, guard boolean DEFAULT false) RETURNS boolean
LANGUAGE sql
RETURN CASE WHEN outbox.check_schema() IS NULL THEN outbox.do_receive_for(consumer, message_id, keep, guard) END;
COMMENT ON FUNCTION outbox.receive_for IS 'Like outbox.receive, but outbox.purge_inbox may delete the row after that interval. NULL keeps it forever. With guard, a result of true makes any commit fail until you run CLOSE outbox_inbox. Until then, receiving the same message under the same name raises the error OB004.';

-- RDS Proxy pins a connection whose client sends SET or set_config, but not one that calls a function.
-- SET LOCAL is only for logins that may not call set_config, because pg_stat_statements can keep an entry for each of its values.
CREATE OR REPLACE FUNCTION outbox.limit_time(statement_ms integer, lock_ms integer, idle_ms integer) RETURNS void
LANGUAGE plpgsql STRICT
AS $function$
DECLARE
    setting text;
    most    integer;
BEGIN
    FOR setting, most IN
        SELECT name, greatest(milliseconds, 1) -- Zero would mean no limit.
        FROM (VALUES ('statement_timeout', statement_ms), ('lock_timeout', lock_ms), ('idle_in_transaction_session_timeout', idle_ms))
            AS limits (name, milliseconds)
    LOOP
        CONTINUE WHEN extract(epoch FROM current_setting(setting)::interval) * 1000 BETWEEN 1 AND most;
        IF has_function_privilege('set_config(text, text, boolean)'::regprocedure, 'EXECUTE') THEN
            PERFORM set_config(setting, most::text, true);
        ELSE
            EXECUTE format('SET LOCAL %I = %s', setting, most);
        END IF;
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.limit_time IS 'Gives the transaction of an Inbox a deadline. It lowers the timeouts for a statement, a lock and a pause until the transaction ends, and raises none.';

-- Picking pages at random needs neither an index nor a stored position. A call reads about 3,500 rows. So with one call for 100 new
-- rows, deletes keep up with inserts once 3% of the rows have expired, however large the table is.
CREATE OR REPLACE FUNCTION outbox.do_purge_inbox() RETURNS integer
LANGUAGE plpgsql SET lock_timeout = '100ms' SET enable_seqscan = off SET enable_tidscan = on SET jit = off
AS $function$
DECLARE
    step_pages    CONSTANT integer := 32;
    pages         CONSTANT bigint := pg_relation_size('outbox.inbox') / current_setting('block_size')::integer;
    steps         CONSTANT bigint := greatest((pages + step_pages - 1) / step_pages, 1);
    -- Unlike random(), this ignores a seed that the application has set.
    first_page    CONSTANT bigint := mod(abs(uuid_hash(gen_random_uuid())::bigint), steps) * step_pages;
    from_row      CONSTANT tid := format('(%s,0)', first_page)::tid;
    until_row     CONSTANT tid := format('(%s,0)', first_page + step_pages)::tid;
    failure_pages CONSTANT bigint := pg_relation_size('outbox.inbox_failure') / current_setting('block_size')::integer;
    deleted       integer;
BEGIN
    -- A message's failure goes with its inbox row. Otherwise it would count as failing again.
    WITH expired AS (
        DELETE FROM outbox.inbox
        WHERE expires_at <= now()
          AND ctid = ANY (ARRAY(SELECT ctid FROM outbox.inbox
                                WHERE ctid >= from_row AND ctid < until_row AND expires_at <= now()
                                FOR UPDATE SKIP LOCKED))
        RETURNING consumer, message_id
    ), forgotten AS (
        DELETE FROM outbox.inbox_failure
        WHERE ctid = ANY (ARRAY(SELECT (SELECT f.ctid FROM outbox.inbox_failure AS f WHERE f.consumer = e.consumer AND f.inbox_id = e.message_id)
                                FROM expired AS e WHERE failure_pages > 0))
    )
    SELECT count(*) INTO deleted FROM expired;

    PERFORM outbox.purge_failures(n_pages => 8);
    RETURN deleted;
END
$function$;
COMMENT ON FUNCTION outbox.do_purge_inbox IS 'Part of outbox.purge_inbox: all but the check of the schema.';

CREATE OR REPLACE FUNCTION outbox.purge_inbox() RETURNS integer
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
RETURN CASE WHEN outbox.check_schema() IS NULL THEN outbox.do_purge_inbox() END;
COMMENT ON FUNCTION outbox.purge_inbox IS 'Deletes the expired rows in a small, random part of the inbox, and returns their number. It also deletes records of failures that are over. Call it once per 100 messages, in a READ COMMITTED transaction of its own.';
