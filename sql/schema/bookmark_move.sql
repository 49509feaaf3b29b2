-- Starts, moves and drops the bookmark of bookmark.sql.
-- A relay calls prepare_bookmark, and if that returns true, move_bookmark in a new transaction.
--
-- It takes two transactions because the second one's id must be drawn after late_below was raised. Every writer that saw the old
-- late_below then has a lower transaction id, so the move can list it as open.

CREATE OR REPLACE FUNCTION outbox.lock_bookmark() RETURNS boolean
LANGUAGE plpgsql
AS $function$
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' OR pg_current_xact_id_if_assigned() IS NOT NULL THEN
        RAISE active_sql_transaction USING MESSAGE = 'moving the bookmark needs a READ COMMITTED transaction of its own';
    END IF;
    -- If row security hides messages from the owner, the bookmark would hide them from everybody.
    IF current_setting('transaction_read_only') = 'on' OR row_security_active('outbox.message') THEN
        RETURN false;
    END IF;
    -- A table that was rewritten looks empty to an earlier snapshot, so the lock must come before the snapshots of the move.
    LOCK outbox.message, outbox.late_message, outbox.relay_bookmark IN ACCESS SHARE MODE;
    SET LOCAL synchronous_commit = off; -- If a crash loses the move, the bookmark before it is still valid.
    RETURN pg_try_advisory_xact_lock(hashtextextended('bookmark', 'outbox.relay_bookmark'::regclass::oid::bigint));
END
$function$;
COMMENT ON FUNCTION outbox.lock_bookmark IS 'Part of outbox.move_bookmark: whether this transaction may change the bookmark. It waits for no other relay.';

CREATE OR REPLACE FUNCTION outbox.scans_are_slow() RETURNS boolean
LANGUAGE plpgsql
AS $function$
DECLARE
    slow_from    CONSTANT integer := 4000;
    certain_from CONSTANT integer := 200000;
    at_start     record;
    of_step      record;
    n_entries    bigint := 0;
    n_pages      bigint := 0;
    names        text[];
BEGIN
    FOR step IN 1..3 LOOP
        -- The first pass lets Postgres flag the entries that no snapshot needs. So only the second shows what every scan would cost.
        FOR pass IN 1..2 LOOP
            SELECT * INTO at_start FROM outbox.bookmark_state;
            IF step = 1 THEN
                names := ARRAY(SELECT destination FROM outbox.bounds(NULL));
            ELSIF step = 2 THEN
                -- That scan ended at each destination's oldest message. If that one is stuck, the sent messages come after it.
                PERFORM sum(oldest.attempts)
                FROM unnest(names) AS name
                CROSS JOIN LATERAL (
                    SELECT m.attempts FROM outbox.message AS m
                    WHERE m.destination = name
                      AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                    ORDER BY coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
                    LIMIT 100
                ) AS oldest;
            ELSE
                -- This comes last, because it visits the table's rows out of order, which is the slowest.
                PERFORM count(*) FROM unnest(names) AS name CROSS JOIN outbox.group_heads(name, '{}', 0, '', 2000 / cardinality(names) + 20);
            END IF;
            SELECT dead_entries - at_start.dead_entries AS n_entries, extra_pages - at_start.extra_pages AS n_pages INTO of_step
            FROM outbox.bookmark_state;
            EXIT WHEN of_step.n_entries = 0 OR of_step.n_entries >= certain_from;
        END LOOP;

        n_entries := n_entries + of_step.n_entries;
        n_pages := n_pages + of_step.n_pages;
        EXIT WHEN n_entries >= slow_from OR 4 * n_pages >= certain_from;
    END LOOP;
    RETURN n_entries + 4 * greatest(n_pages, 0) >= slow_from;
EXCEPTION WHEN query_canceled THEN
    RETURN true; -- It ran into the statement's time limit.
END
$function$;
COMMENT ON FUNCTION outbox.scans_are_slow IS 'Part of outbox.prepare_bookmark: whether scans without a bookmark pass thousands of finished messages.';

CREATE OR REPLACE FUNCTION outbox.prepare_bookmark(is_stale boolean) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    most_deleted CONSTANT integer := 100000;
    mark         record;
    last_id      bigint;
    n_unread     numeric;
    n_deleted    bigint;
BEGIN
    IF NOT (is_stale OR (SELECT is_in_use FROM outbox.bookmark_state)) THEN
        RETURN false;
    ELSIF NOT outbox.lock_bookmark() THEN
        RETURN false;
    END IF;
    mark := outbox.read_bookmark();
    last_id := pg_sequence_last_value(pg_get_serial_sequence('outbox.message', 'id'));

    IF mark.is_valid AND last_id >= (mark.stored).late_below THEN
        -- A move rewrites the bounds, so large ones wait for more messages. Short runs never say is_stale, so age counts too.
        n_unread := last_id::numeric - mark.unread_from + coalesce(cardinality(mark.late_ids), 0);
        IF NOT (is_stale
                OR n_unread >= greatest(200, least(pg_column_size((mark.stored).bounds) / 50, 2000))
                OR (mark.stored).moved_at < now() - interval '1 minute' AND (mark.stored).bounds <> '{}')
        THEN
            RETURN false;
        END IF;
    ELSIF (mark.stored).moved_by IS NOT NULL THEN
        -- The bookmark is invalid, or the ids were restarted. It must be gone before a later call lowers late_below.
        DELETE FROM outbox.relay_bookmark;
        RETURN false;
    ELSE
        -- A new bookmark reads every unfinished message, so it needs no notes.
        DELETE FROM outbox.late_message WHERE ctid = ANY (ARRAY(SELECT ctid FROM outbox.late_message LIMIT most_deleted));
        GET DIAGNOSTICS n_deleted = ROW_COUNT;
        IF n_deleted = most_deleted THEN
            RETURN false;
        ELSIF mark.trigger_version IS NULL OR coalesce(last_id, 0) <= 0 OR NOT outbox.scans_are_slow() THEN
            PERFORM setval('outbox.late_below', 0) FROM outbox.bookmark_state WHERE is_in_use;
            RETURN false;
        END IF;
    END IF;
    PERFORM setval('outbox.late_below', last_id);
    RETURN true;
END
$function$;
COMMENT ON FUNCTION outbox.prepare_bookmark IS 'Whether to call outbox.move_bookmark next. That is so if many messages are new, or if the caller has sent many and says is_stale. Without a bookmark, it is so only if scans are slow.';

CREATE OR REPLACE FUNCTION outbox.tighten_bounds(bounds jsonb, most_groups integer) RETURNS jsonb
LANGUAGE plpgsql STABLE
AS $function$
BEGIN
    RETURN coalesce((
        WITH loose AS MATERIALIZED (
            SELECT * FROM outbox.unpack_bounds(bounds)
        ),
        head AS (
            SELECT loose.destination, head.message_group, head.id, row_number() OVER (PARTITION BY loose.destination ORDER BY head.id) AS place
            FROM loose
            CROSS JOIN LATERAL outbox.group_heads(loose.destination, loose.groups, NULL, '', NULL) AS head
        ),
        -- Each destination lists its oldest groups. They take turns, so that a paused one can't use up the list.
        of_destination AS (
            SELECT destination, jsonb_object_agg(message_group, id) FILTER (WHERE is_listed) AS groups,
                   min(id) FILTER (WHERE NOT is_listed) AS unlisted_from
            FROM (SELECT *, row_number() OVER (ORDER BY place, id) <= most_groups AS is_listed FROM head) AS in_turn
            GROUP BY destination
        ),
        tight AS MATERIALIZED (
            SELECT loose.destination,
                   (SELECT m.id
                    FROM outbox.message AS m
                    WHERE loose.fresh_from IS NOT NULL
                      AND (m.destination, m.id) >= (loose.destination, loose.fresh_from) AND m.destination <= loose.destination
                      AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                    ORDER BY m.destination, m.id
                    LIMIT 1) AS fresh_from,
                   (SELECT m.available_at
                    FROM outbox.message AS m
                    WHERE m.destination = loose.destination AND m.available_at >= loose.scheduled_from
                      AND m.message_group IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                    ORDER BY m.available_at, m.id
                    LIMIT 1) AS scheduled_from,
                   (SELECT coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
                    FROM outbox.message AS m
                    WHERE m.destination = loose.destination
                      AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) >= loose.since_from
                      AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                    ORDER BY 1
                    LIMIT 1) AS since_from,
                   coalesce(of_destination.groups, '{}') AS groups,
                   least(loose.unlisted_from, of_destination.unlisted_from) AS unlisted_from
            FROM loose
            LEFT JOIN of_destination USING (destination)
        )
        SELECT jsonb_object_agg(destination, to_jsonb(tight) - 'destination')
        FROM tight
        WHERE num_nonnulls(fresh_from, scheduled_from, since_from, unlisted_from) > 0 OR groups <> '{}'
    ), '{}');
END
$function$;
COMMENT ON FUNCTION outbox.tighten_bounds IS 'Part of outbox.move_bookmark: each bound raised to the first unfinished message, and removed where there is none.';

CREATE OR REPLACE FUNCTION outbox.list_more_groups(
    bounds jsonb, unread_from bigint, most_ids numeric, most_groups integer, OUT new_bounds jsonb, OUT is_behind boolean
) RETURNS record
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    lowest_id CONSTANT bigint := -9223372036854775808; -- Groups without any bound are left to outbox.bound_groups.
    crowded   record;
    listed_to bigint;
BEGIN
    new_bounds := bounds;
    is_behind := false;
    IF NOT EXISTS (SELECT FROM outbox.unpack_bounds(bounds) AS b WHERE b.unlisted_from > lowest_id) THEN
        RETURN;
    END IF;

    new_bounds := outbox.tighten_bounds(bounds, most_groups);
    SELECT counted.destination, counted.unlisted_from INTO crowded
    FROM (
        SELECT b.destination, b.unlisted_from, (SELECT count(*) FROM jsonb_object_keys(b.groups)) AS n_listed,
               most_groups / count(*) OVER () + 1 AS share
        FROM outbox.unpack_bounds(new_bounds) AS b
        WHERE b.groups <> '{}' OR b.unlisted_from IS NOT NULL
    ) AS counted
    WHERE counted.unlisted_from > lowest_id AND counted.n_listed < counted.share * 0.75
    ORDER BY counted.n_listed
    LIMIT 1;
    IF FOUND THEN
        listed_to := least(crowded.unlisted_from + most_ids, unread_from);
        is_behind := listed_to < unread_from;
        new_bounds := jsonb_set(new_bounds, ARRAY[crowded.destination, 'unlisted_from'],
                                CASE WHEN is_behind THEN to_jsonb(listed_to) ELSE 'null' END);
        new_bounds := outbox.widen_bounds(new_bounds, crowded.unlisted_from, listed_to, NULL);
    END IF;
END
$function$;
COMMENT ON FUNCTION outbox.list_more_groups IS 'Part of outbox.move_bookmark: for one destination that had too many groups to list and now has room, reads its next unlisted messages.';

-- from_id is the lowest id that a transaction can have written without a note. One that the stored bookmark does not list began after it.
CREATE OR REPLACE FUNCTION outbox.list_open_transactions(stored outbox.relay_bookmark, snapshot pg_snapshot, own_xid xid8) RETURNS jsonb
LANGUAGE plpgsql STABLE
AS $function$
BEGIN
    RETURN coalesce((
        SELECT jsonb_object_agg(t.xid, coalesce(stored.open_transactions -> t.xid, jsonb_build_object('from_id', stored.late_below)))
        FROM (
            -- A snapshot lists the open transactions only below its xmax.
            SELECT pg_snapshot_xip(snapshot)::text
            UNION ALL
            SELECT generate_series(pg_snapshot_xmax(snapshot)::text::bigint, own_xid::text::bigint - 1)::text
        ) AS t (xid)
    ), '{}');
END
$function$;
COMMENT ON FUNCTION outbox.list_open_transactions IS 'Part of outbox.move_bookmark: the transactions with a lower id than own_xid that are open in the snapshot.';

CREATE OR REPLACE FUNCTION outbox.move_bookmark() RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET enable_hashjoin = on SET jit = off
SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    lowest_id   CONSTANT bigint := -9223372036854775808;
    most_ids    CONSTANT numeric := 100000;
    most_groups CONSTANT integer := 2000;
    far_behind  CONSTANT integer := 10000;
    most_noted  CONSTANT integer := 1000;
    late_below  bigint;
    own_xid     xid8;
    mark        record;
    next_id     bigint;
    bounds      jsonb;
    ids         bigint[];
    is_behind   boolean;
    still_open  jsonb;
BEGIN
    IF NOT outbox.lock_bookmark() THEN
        RETURN false;
    END IF;
    -- These three must stay in this order.
    late_below := nullif(pg_sequence_last_value('outbox.late_below'), 0);
    own_xid := pg_current_xact_id();
    mark := outbox.read_bookmark();
    IF late_below IS NULL OR mark.trigger_version IS NULL OR NOT mark.is_valid AND (mark.stored).moved_by IS NOT NULL THEN
        RETURN false;
    END IF;

    -- Every id is unread at the start, and again after the end of a transaction that was open then.
    IF mark.unread_from = lowest_id THEN
        BEGIN
            ids := outbox.unfinished_ids();
            IF ids IS NULL THEN
                bounds := outbox.bound_groups(outbox.first_bounds(), most_groups);
            END IF;
        EXCEPTION WHEN query_canceled THEN
            NULL; -- It ran into the statement's time limit, so read the table in steps.
        END;
    END IF;
    IF ids IS NOT NULL THEN
        -- The messages of a long transaction are about to be sent. A bound would stay behind at their place, and each scan would pass all
        -- that was sent since. So they are only noted until the next move, as if a later transaction had written them.
        WITH noted AS (
            INSERT INTO outbox.late_message (written_by, id)
            SELECT (own_xid::text::bigint + 1)::text::xid8, id
            FROM unnest(ids) AS id
            WHERE mark.is_valid AND id < late_below - far_behind
            LIMIT most_noted
            RETURNING id
        )
        SELECT ARRAY(SELECT unnest(ids) EXCEPT SELECT id FROM noted) INTO ids;
        bounds := outbox.widen_bounds('{}', NULL, NULL, ids);
    END IF;

    IF bounds IS NOT NULL THEN
        next_id := late_below;
        is_behind := NOT mark.is_valid; -- Most of the transactions that are open at the start end in a moment.
    ELSE
        SELECT least(min(m.id) + most_ids, late_below) INTO next_id FROM outbox.message AS m WHERE m.id >= mark.unread_from;
        SELECT * INTO bounds, is_behind FROM outbox.list_more_groups((mark.stored).bounds, mark.unread_from, most_ids, most_groups);
        bounds := outbox.widen_bounds(bounds, mark.unread_from, next_id, mark.late_ids);

        -- Once a minute, check whether groups without a bound have become few enough to list.
        IF date_trunc('minute', (mark.stored).moved_at) <> date_trunc('minute', now()) THEN
            BEGIN
                bounds := coalesce(outbox.bound_groups(bounds, most_groups), bounds);
            EXCEPTION WHEN query_canceled THEN
                NULL; -- The bounds are valid without it.
            END;
        END IF;
    END IF;
    bounds := outbox.tighten_bounds(bounds, most_groups);
    still_open := outbox.list_open_transactions(mark.stored, mark.snapshot, own_xid);

    DELETE FROM outbox.late_message WHERE ctid = ANY (mark.late_rows);
    DELETE FROM outbox.relay_bookmark AS b WHERE b.moved_by = (mark.stored).moved_by;
    INSERT INTO outbox.relay_bookmark (moved_by, trigger_version, late_below, next_id, open_transactions, bounds)
    VALUES (own_xid, mark.trigger_version, late_below, next_id, still_open, bounds);
    RETURN next_id < late_below OR is_behind;
END
$function$;
COMMENT ON FUNCTION outbox.move_bookmark IS 'Moves the bookmark past up to 100,000 ids. Returns whether it is still behind.';

-- It reads nothing of the bookmark, so it works however damaged that is. The next prepare_bookmark starts a new one or ends the notes.
CREATE OR REPLACE FUNCTION outbox.drop_bookmark() RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
BEGIN
    -- A move that is under way would write the bookmark again.
    PERFORM pg_advisory_xact_lock(hashtextextended('bookmark', 'outbox.relay_bookmark'::regclass::oid::bigint));
    DELETE FROM outbox.relay_bookmark;
    RETURN FOUND;
END
$function$;
COMMENT ON FUNCTION outbox.drop_bookmark IS 'Deletes the bookmark, because it is wrong or no longer needed. Returns whether there was one.';
