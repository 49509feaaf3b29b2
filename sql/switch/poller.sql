-- Does your poller's work for each new row: at the commit, it marks the row and enqueues it.
-- Edit the names and the four numbered places. The steps are in docs/migrating/another-outbox.md.
-- This is one statement, so nothing has changed if it fails.
DO $switch$
DECLARE
    my_table CONSTANT regclass := 'public.outbox_messages';
    -- 1. Every column. Before you add one, carry over to places 2 to 4 what your poller does with it.
    listed   CONSTANT name[] := '{id, type, payload, created_at, processed_at}';
    names    text;
    old_row  record;
BEGIN

SET LOCAL lock_timeout = '3s';
CREATE SCHEMA old_outbox;

CREATE FUNCTION old_outbox.forward(row_id anyelement, is_trial boolean DEFAULT false) RETURNS bigint
LANGUAGE sql
SET timezone = 'UTC' -- The zone of columns that have none.
SET search_path = pg_catalog, pg_temp SET row_security = off SET enable_seqscan = off SET jit = off
AS $$
    -- 2. How your poller marks a row as sent. If it deletes the row, write DELETE FROM instead, without SET.
    UPDATE public.outbox_messages SET processed_at = now()
    -- 3. Which rows it sends, now or later. Keep the coalesce, or Postgres may scan the poller's partial index for each row.
    WHERE id = row_id AND coalesce(is_trial OR (processed_at IS NULL), false)
    -- 4. What it sends, where to, in which group, and when.
    RETURNING outbox.enqueue(
        destination   => 'orders',
        message_type  => type::text,
        payload       => payload,
        message_group => 'all',
        available_at  => NULL,
        -- Only a UUID is kept. A number may come again after its sequence restarts, and that message would count as a duplicate.
        message_id    => substring(id::text FROM '(?i)^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$')::uuid
    )
$$;

names := (SELECT string_agg(quote_ident(attname), ', ' ORDER BY attnum) FROM pg_attribute
          WHERE attrelid = my_table AND attnum > 0 AND NOT attisdropped AND attname <> ALL (listed));
IF (SELECT relkind = 'v' FROM pg_class WHERE oid = my_table) THEN
    RAISE 'not switched: % is a view', my_table USING HINT = 'See docs/migrating/another-outbox.md#convert-a-view';
ELSIF row_security_active(my_table) THEN
    RAISE 'not switched: row security can hide rows of % from %', my_table, current_user
        USING HINT = 'Use a login with BYPASSRLS, or let your poller call outbox.enqueue.';
ELSIF names IS NOT NULL THEN
    RAISE 'not switched: this file does not list these columns of %: %', my_table, names
        USING HINT = 'If your poller uses one, carry that over to places 2 to 4. Then list each at place 1.';
ELSIF EXISTS (SELECT FROM pg_inherits JOIN pg_class ON oid = inhrelid WHERE inhparent = my_table AND NOT relispartition) THEN
    RAISE 'not switched: tables inherit from %, and their rows would bypass the trigger', my_table
        USING HINT = 'Let your poller call outbox.enqueue.';
ELSIF NOT EXISTS (SELECT FROM pg_index JOIN pg_attribute ON (attrelid, attnum) = (indrelid, indkey[0])
                  WHERE indrelid = my_table AND attname = listed[1] AND indisvalid AND indpred IS NULL) THEN
    RAISE 'not switched: no index of % starts with the column %, so each commit would read the whole table', my_table, listed[1]
        USING HINT = 'Create such an index. The id must be the first column at place 1.';
END IF;

-- A view of release 0.12.0 kept its destinations and groups in a table.
IF has_schema_privilege(to_regnamespace('migrate_in'), 'USAGE') THEN
    names := (SELECT string_agg(DISTINCT quote_literal(name), ', ') FROM migrate_in.route AS r, unnest(ARRAY[destination, message_group]) AS name
              WHERE r.old_table = (pg_identify_object('pg_class'::regclass, my_table, 0)).identity
                AND strpos(pg_get_functiondef('old_outbox.forward'::regproc), quote_literal(name)) = 0);
    IF names IS NOT NULL THEN
        RAISE 'not switched: place 4 lacks these destinations and groups of migrate_in.route: %', names;
    END IF;
END IF;

-- Tries your edits on old rows, and undoes that.
BEGIN
    PERFORM outbox.enqueue('trial', 'trial', '{}'), old_outbox.forward((NULL::public.outbox_messages).id); -- Even if there is none.
    FOR old_row IN SELECT id FROM public.outbox_messages LIMIT 100 FOR UPDATE SKIP LOCKED LOOP
        PERFORM old_outbox.forward(old_row.id, is_trial => true);
        IF old_outbox.forward(old_row.id) IS NOT NULL THEN
            RAISE 'a row with the mark of place 2 still meets the condition of place 3';
        END IF;
    END LOOP;
    SET CONSTRAINTS ALL IMMEDIATE;
    RAISE SQLSTATE 'UNDO0';
EXCEPTION
    WHEN SQLSTATE 'UNDO0' THEN NULL;
    WHEN OTHERS THEN RAISE 'not switched: the trial failed: %', SQLERRM USING ERRCODE = SQLSTATE;
END;

-- It runs with your rights, so producers need none on the outbox.
CREATE FUNCTION old_outbox.on_insert() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ BEGIN PERFORM old_outbox.forward(NEW.id); RETURN NULL; END $$;

-- Only the table's owner may attach it to a table, which each new partition needs. Default privileges may have let others.
EXECUTE (SELECT concat('REVOKE ALL ON FUNCTION old_outbox.on_insert FROM PUBLIC', string_agg(', ' || grantee::regrole, ''))
         FROM pg_proc, aclexplode(proacl) WHERE oid = 'old_outbox.on_insert'::regproc AND grantee NOT IN (0, proowner));
EXECUTE (SELECT 'GRANT EXECUTE ON FUNCTION old_outbox.on_insert TO ' || relowner::regrole FROM pg_class WHERE oid = my_table);

CREATE CONSTRAINT TRIGGER forward AFTER INSERT ON public.outbox_messages INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION old_outbox.on_insert();

END
$switch$;
