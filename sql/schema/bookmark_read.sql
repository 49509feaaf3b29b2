-- Reads the bookmark of bookmark.sql. Queries call outbox.bounds, and outbox.group_heads with its result.
--
-- The functions are STABLE, so they see the snapshot of the query that calls them.

CREATE OR REPLACE FUNCTION outbox.read_bookmark(
    OUT is_valid boolean, OUT stored outbox.relay_bookmark, OUT trigger_version text, OUT snapshot pg_snapshot, OUT unread_from bigint,
    OUT late_ids bigint[], OUT late_rows tid[]
) RETURNS record
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    lowest_id CONSTANT bigint := -9223372036854775808;
    most_late CONSTANT integer := 50000;
    ended     xid8[];
BEGIN
    snapshot := pg_current_snapshot();
    -- TRUNCATE and rewrites hide the notes from this snapshot, and give the table a new file. This query locks it, so none can follow.
    PERFORM FROM outbox.late_message LIMIT 0;
    SELECT string_agg(t.oid || '/' || t.xmin, ' ' ORDER BY t.tgname) || ' ' || pg_relation_filenode('outbox.late_message')
    INTO trigger_version
    FROM pg_catalog.pg_trigger AS t
    WHERE t.tgrelid = 'outbox.message'::regclass AND t.tgname IN ('message_inserted_late', 'message_updated_late') AND t.tgenabled = 'A'
    HAVING count(*) = 2;

    SELECT * INTO stored FROM outbox.relay_bookmark AS b ORDER BY b.moved_by DESC LIMIT 1;
    IF stored.trigger_version = trigger_version AND stored.late_below <= pg_sequence_last_value('outbox.late_below')
       AND NOT row_security_active('outbox.late_message')
       -- A row that was restored or replicated has the transaction ids of another server.
       AND (SELECT b.xmin = b.moved_by::xid FROM outbox.relay_bookmark AS b WHERE b.moved_by = stored.moved_by)
    THEN
        SELECT array_agg(t.key::xid8), least(stored.next_id, min((t.value ->> 'from_id')::bigint)) INTO ended, unread_from
        FROM jsonb_each(stored.open_transactions) AS t
        WHERE pg_visible_in_snapshot(t.key::xid8, snapshot);

        SELECT array_agg(late.id), array_agg(late.ctid), count(*) <= most_late INTO late_ids, late_rows, is_valid
        FROM (
            SELECT l.id, l.ctid FROM outbox.late_message AS l WHERE l.written_by > stored.moved_by
            UNION ALL
            SELECT l.id, l.ctid FROM outbox.late_message AS l WHERE l.written_by = ANY (ended)
            LIMIT most_late + 1
        ) AS late;
    END IF;

    IF is_valid IS NOT TRUE THEN -- Like a bookmark that has read nothing.
        is_valid := false;
        stored.late_below := lowest_id;
        stored.open_transactions := '{}';
        stored.bounds := '{}';
        unread_from := lowest_id;
        late_ids := NULL;
        late_rows := NULL;
    END IF;
END
$function$;
COMMENT ON FUNCTION outbox.read_bookmark IS 'Part of outbox.bounds: the stored bookmark, and the messages that it does not cover in this snapshot.';

CREATE OR REPLACE FUNCTION outbox.unfinished_ids() RETURNS bigint[]
LANGUAGE sql STABLE
AS $function$
    -- A message that waits for long lies among sent ones, so each can cost a read from disk.
    WITH unfinished (id, is_scattered) AS MATERIALIZED (
        (SELECT m.id, true FROM outbox.message AS m WHERE m.holds_group ORDER BY m.destination, m.message_group)
        UNION ALL
        (SELECT m.id, m.available_at IS NOT NULL OR m.created_at < now() - interval '1 hour' FROM outbox.message AS m
         WHERE (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.destination, coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)))
        UNION ALL
        (SELECT m.id, m.created_at < now() - interval '1 hour' FROM outbox.message AS m
         WHERE m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.destination, m.id)
        LIMIT 100001
    )
    SELECT (SELECT coalesce(array_agg(id), '{}') FROM unfinished HAVING count(*) <= 100000)
    WHERE NOT EXISTS (SELECT FROM unfinished WHERE is_scattered OFFSET 100)
$function$;
COMMENT ON FUNCTION outbox.unfinished_ids IS 'Part of outbox.bounds: all unfinished messages. NULL if there are over 100,000, or over 100 that are delayed, old or hold a group.';

CREATE OR REPLACE FUNCTION outbox.unpack_bounds(
    bounds jsonb, OUT destination text, OUT fresh_from bigint, OUT scheduled_from timestamptz, OUT since_from timestamptz,
    OUT groups jsonb, OUT unlisted_from bigint
) RETURNS SETOF record
LANGUAGE sql STABLE
AS $function$
    SELECT b.key, (b.value ->> 'fresh_from')::bigint, (b.value ->> 'scheduled_from')::timestamptz,
           (b.value ->> 'since_from')::timestamptz, b.value -> 'groups', (b.value ->> 'unlisted_from')::bigint
    FROM jsonb_each(bounds) AS b
$function$;
COMMENT ON FUNCTION outbox.unpack_bounds IS 'Part of outbox.bounds: stored bounds as rows.';

CREATE OR REPLACE FUNCTION outbox.widen_bounds(bounds jsonb, first_id bigint, last_id bigint, ids bigint[]) RETURNS jsonb
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    most_groups CONSTANT integer := 2000;
    in_memory   CONSTANT jsonb := bounds || '{}'; -- A stored value would be decompressed for each lookup.
BEGIN
    RETURN in_memory || coalesce((
        WITH unfinished AS (
            SELECT m.id, m.destination, m.message_group, m.created_at, m.available_at, m.first_failed_at
            FROM outbox.message AS m
            WHERE m.id BETWEEN first_id AND last_id AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
            UNION ALL
            SELECT m.id, m.destination, m.message_group, m.created_at, m.available_at, m.first_failed_at
            FROM outbox.message AS m
            WHERE m.id = ANY (ids) AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
        ),
        of_group AS (
            SELECT destination, message_group, min(id) AS from_id,
                   row_number() OVER (PARTITION BY destination ORDER BY min(id)) <= most_groups AS is_listed,
                   min(id) FILTER (WHERE message_group IS NULL AND available_at IS NULL) AS fresh_from,
                   min(available_at) FILTER (WHERE message_group IS NULL) AS scheduled_from,
                   min(coalesce(first_failed_at, greatest(created_at, available_at)))
                       FILTER (WHERE message_group IS NOT NULL OR available_at IS NOT NULL) AS since_from
            FROM unfinished
            GROUP BY destination, message_group
        ),
        of_destination AS (
            SELECT destination,
                   least(min(fresh_from), (in_memory #>> ARRAY[destination, 'fresh_from'])::bigint) AS fresh_from,
                   least(min(scheduled_from), (in_memory #>> ARRAY[destination, 'scheduled_from'])::timestamptz) AS scheduled_from,
                   least(min(since_from), (in_memory #>> ARRAY[destination, 'since_from'])::timestamptz) AS since_from,
                   coalesce(in_memory #> ARRAY[destination, 'groups'], '{}') || coalesce(
                       jsonb_object_agg(message_group, least(from_id, (in_memory #>> ARRAY[destination, 'groups', message_group])::bigint))
                           FILTER (WHERE message_group IS NOT NULL AND is_listed),
                       '{}'
                   ) AS groups,
                   least(min(from_id) FILTER (WHERE message_group IS NOT NULL AND NOT is_listed),
                         (in_memory #>> ARRAY[destination, 'unlisted_from'])::bigint) AS unlisted_from
            FROM of_group
            GROUP BY destination
        )
        SELECT jsonb_object_agg(destination, to_jsonb(of_destination) - 'destination') FROM of_destination
    ), '{}');
END
$function$;
COMMENT ON FUNCTION outbox.widen_bounds IS 'Part of outbox.bounds: bounds that also cover the unfinished messages in that range of ids, and those with these ids.';

-- Each column is where to start in an index. It is NULL if the destination has nothing there.
--
--   fresh_from       an id in message_fresh_idx
--   scheduled_from   a time in message_scheduled_idx
--   since_from       a time in message_age_idx
--   groups           an id in message_group_idx for each listed group, as a JSON object
--   unlisted_from    an id in message_group_idx for every group. It is set if there were too many to list.
--
-- It reads the messages that the bookmark has not read, unless there are more than about most_unread. The bounds are then less tight.
-- The settings keep the cached plans independent of statistics.
CREATE OR REPLACE FUNCTION outbox.bounds(
    names text[], most_unread integer DEFAULT 200000, OUT destination text, OUT fresh_from bigint, OUT scheduled_from timestamptz,
    OUT since_from timestamptz, OUT groups jsonb, OUT unlisted_from bigint
) RETURNS SETOF record
LANGUAGE plpgsql STABLE ROWS 1
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $function$
DECLARE
    unread_from bigint := -9223372036854775808;
    known       jsonb := '{}';
    mark        record;
    ids         bigint[];
    tight       jsonb;
BEGIN
    IF pg_sequence_last_value(to_regclass('outbox.late_below')) > 0 THEN
        mark := outbox.read_bookmark();
        IF mark.is_valid AND mark.unread_from = unread_from THEN
            -- A transaction has ended that is older than the bookmark, so it can have written any id.
            ids := outbox.unfinished_ids();
            tight := CASE WHEN ids IS NOT NULL THEN outbox.widen_bounds('{}', NULL, NULL, ids) END;
        ELSIF mark.is_valid THEN
            -- Comparing ids is quicker than counting. The offset allows for a few rows that were imported with high ids.
            PERFORM FROM outbox.message AS m WHERE m.id >= mark.unread_from + most_unread ORDER BY m.id OFFSET most_unread / 100 LIMIT 1;
            IF NOT FOUND THEN
                tight := outbox.widen_bounds((mark.stored).bounds, mark.unread_from, 9223372036854775807, mark.late_ids);
            END IF;
        END IF;
        IF tight IS NOT NULL THEN
            RETURN QUERY SELECT * FROM outbox.unpack_bounds(tight) AS b WHERE names IS NULL OR b.destination = ANY (names);
            RETURN;
        END IF;
        unread_from := mark.unread_from;
        known := outbox.widen_bounds((mark.stored).bounds, NULL, NULL, mark.late_ids);
    END IF;

    -- There is no bookmark, or too much to read. So an unread message can be in any destination, group or time.
    IF names IS NULL THEN
        WITH RECURSIVE fresh (name) AS (
            SELECT '' COLLATE "C"
            UNION ALL
            SELECT (SELECT m.destination
                    FROM outbox.message AS m
                    WHERE m.destination > fresh.name AND m.id >= unread_from
                      AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                    ORDER BY m.destination, m.id
                    LIMIT 1)
            FROM fresh
            WHERE fresh.name IS NOT NULL
        ),
        other (name) AS (
            SELECT '' COLLATE "C"
            UNION ALL
            SELECT (SELECT m.destination
                    FROM outbox.message AS m
                    WHERE m.destination > other.name
                      AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                    ORDER BY m.destination, coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
                    LIMIT 1)
            FROM other
            WHERE other.name IS NOT NULL
        )
        SELECT array_agg(found.name) INTO names
        FROM (SELECT name FROM fresh UNION SELECT name FROM other UNION SELECT jsonb_object_keys(known)) AS found
        WHERE found.name <> '';
    END IF;
    RETURN QUERY
        SELECT name, least((known #>> ARRAY[name, 'fresh_from'])::bigint, unread_from),
               timestamptz '-infinity', timestamptz '-infinity', coalesce(known #> ARRAY[name, 'groups'], '{}'),
               least((known #>> ARRAY[name, 'unlisted_from'])::bigint, unread_from)
        FROM (SELECT DISTINCT unnest(names)) AS asked (name);
END
$function$;
COMMENT ON FUNCTION outbox.bounds IS 'For these destinations, or for all if NULL: where their unfinished messages start in each index. A destination without a row has none.';

-- Postgres inlines this function, so a query pays only for the rows that it takes.
CREATE OR REPLACE FUNCTION outbox.group_heads(
    destination text, groups jsonb, unlisted_from bigint, first_group text, most bigint,
    OUT message_group text, OUT id bigint, OUT is_dead boolean, OUT free_at timestamptz, OUT lost_claims integer
) RETURNS SETOF record
LANGUAGE sql STABLE
AS $function$
    WITH RECURSIVE unlisted AS (
        -- Appending U+0001 gives the next possible name.
        SELECT first_group COLLATE "C" AS next_group, NULL::text COLLATE "C" AS message_group, NULL::bigint AS id,
               NULL::timestamptz AS dead_at, NULL::timestamptz AS available_at, NULL::timestamptz AS locked_until, 0 AS lost_claims
        WHERE unlisted_from IS NOT NULL
        UNION ALL
        SELECT head.message_group || chr(1), head.*
        FROM unlisted
        CROSS JOIN LATERAL (
            SELECT m.message_group, m.id, m.dead_at, m.available_at, m.locked_until, m.lost_claims
            FROM outbox.message AS m
            WHERE m.destination = group_heads.destination AND m.message_group >= unlisted.next_group AND m.id >= unlisted_from
              AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
            ORDER BY m.message_group, m.id
            LIMIT 1
        ) AS head
    )
    SELECT head.message_group, head.id, head.dead_at IS NOT NULL, greatest(head.available_at, head.locked_until, '-infinity'),
           head.lost_claims + (head.locked_until IS NOT NULL)::integer
    FROM (
        (SELECT head.*
         FROM (
             SELECT listed.key COLLATE "C" AS name, least(listed.value::bigint, unlisted_from) AS from_id
             FROM jsonb_each_text(groups) AS listed
             WHERE listed.key COLLATE "C" >= first_group
             ORDER BY 1
         ) AS listed
         CROSS JOIN LATERAL (
             SELECT m.message_group, m.id, m.dead_at, m.available_at, m.locked_until, m.lost_claims
             FROM outbox.message AS m
             WHERE m.destination = group_heads.destination
               AND (m.message_group, m.id) >= (listed.name, listed.from_id) AND m.message_group <= listed.name
               AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
             ORDER BY m.message_group, m.id
             LIMIT 1
         ) AS head
         ORDER BY listed.name
         LIMIT most)
        UNION ALL
        (SELECT u.message_group, u.id, u.dead_at, u.available_at, u.locked_until, u.lost_claims
         FROM unlisted AS u
         WHERE NOT jsonb_exists(groups, u.message_group)
         LIMIT most)
    ) AS head
$function$;
COMMENT ON FUNCTION outbox.group_heads IS 'The first unfinished message of each group from that name on, for a row of outbox.bounds: of the first listed groups by name, and of as many unlisted ones.';

-- group_heads visits every group, even one that is held, or whose only message is due next week. Where that would be a long walk, this
-- function lists the groups of the due messages instead. Reading a due message costs about a tenth of a visit, but one group can have any
-- number of them. So it tries both ways with rising limits, and keeps the first that ends. With 20,000 due messages, it settles for the walk.
--
-- The messages behind a hold are due, so each of their groups needs a visit anyway. Beside holds, it therefore gives up at 2,500 due
-- messages, and tries only for the first page of a search.
--
-- It relies on the planner settings of the relay's queries.
CREATE OR REPLACE FUNCTION outbox.due_groups(destination text, INOUT groups jsonb, INOUT unlisted_from bigint, first_group text, most bigint)
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    lowest_id     CONSTANT bigint := -9223372036854775808;
    n_visits      integer;
    are_scheduled boolean;
    are_held      boolean;
    names         text[];
BEGIN
    -- With a bookmark, the due part of the index is full of sent messages.
    IF unlisted_from IS DISTINCT FROM lowest_id THEN
        RETURN;
    END IF;
    FOREACH n_visits IN ARRAY '{10, 50, 250, 2000}'::integer[] LOOP
        SELECT (SELECT true FROM outbox.message AS m
                WHERE m.destination = due_groups.destination AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) > now()
                  AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                ORDER BY coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
                OFFSET n_visits LIMIT 1),
               (SELECT true FROM outbox.message AS m
                WHERE m.holds_group AND m.destination = due_groups.destination AND first_group = '' AND n_visits < 2000
                ORDER BY m.message_group
                OFFSET n_visits LIMIT 1)
        INTO are_scheduled, are_held;
        EXIT WHEN are_scheduled IS NULL AND are_held IS NULL;

        names := ARRAY(
            SELECT m.message_group
            FROM outbox.message AS m
            WHERE m.destination = due_groups.destination AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) <= now()
              AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
            ORDER BY coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
            LIMIT 10 * n_visits);
        IF cardinality(names) < 10 * n_visits THEN
            SELECT coalesce(jsonb_object_agg(page.name, lowest_id), '{}') INTO groups
            FROM (
                SELECT due.name
                FROM (
                    SELECT DISTINCT name COLLATE "C" AS name FROM unnest(names) AS name WHERE name COLLATE "C" >= first_group ORDER BY 1 OFFSET 0
                ) AS due
                -- Held groups would fill the page. A redriven message can precede the dead one, so the group's first message decides.
                WHERE are_held IS NULL OR (
                    SELECT m.dead_at IS NULL
                    FROM outbox.message AS m
                    WHERE m.destination = due_groups.destination AND m.message_group >= due.name AND m.message_group <= due.name
                      AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
                    ORDER BY m.message_group, m.id
                    LIMIT 1)
                ORDER BY 1
                LIMIT most
            ) AS page;
            unlisted_from := NULL;
            RETURN;
        END IF;

        EXIT WHEN n_visits = 2000;
        PERFORM FROM outbox.group_heads(destination, '{}', lowest_id, first_group, n_visits) HAVING count(*) = n_visits;
        EXIT WHEN NOT FOUND; -- There are few groups.
    END LOOP;
END
$function$;
COMMENT ON FUNCTION outbox.due_groups IS 'Narrows a row of outbox.bounds for outbox.group_heads: beside many scheduled messages or held groups, it leaves out groups that are held or have nothing due.';
