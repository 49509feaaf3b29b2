-- Builds the first bounds of the bookmark from the indexes, where outbox.unfinished_ids would read too much.
--
-- A message that waits for long lies among sent ones, so each can cost a read from disk. A bound needs only the first entry of its index.
--
-- These functions may see a later snapshot than the move that calls them. That is safe, because the bounds have to cover only the
-- messages that nobody has written since the move's snapshot. Places 2 to 4 of bookmark.sql cover the others.

CREATE OR REPLACE FUNCTION outbox.first_bounds() RETURNS jsonb
LANGUAGE sql STABLE
AS $function$
    WITH RECURSIVE fresh (destination, id) AS (
        SELECT '' COLLATE "C", NULL::bigint
        UNION ALL
        SELECT next.*
        FROM fresh
        CROSS JOIN LATERAL (
            SELECT m.destination, m.id
            FROM outbox.message AS m
            WHERE m.destination > fresh.destination
              AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
            ORDER BY m.destination, m.id
            LIMIT 1
        ) AS next
    ),
    other (destination, since) AS (
        SELECT '' COLLATE "C", NULL::timestamptz
        UNION ALL
        SELECT next.*
        FROM other
        CROSS JOIN LATERAL (
            SELECT m.destination, coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
            FROM outbox.message AS m
            WHERE m.destination > other.destination
              AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
            ORDER BY 1, 2
            LIMIT 1
        ) AS next
    ),
    held (destination) AS (
        SELECT '' COLLATE "C"
        UNION ALL
        SELECT next.*
        FROM held
        CROSS JOIN LATERAL (
            SELECT m.destination
            FROM outbox.message AS m
            WHERE m.destination > held.destination AND m.holds_group
            ORDER BY m.destination, m.message_group
            LIMIT 1
        ) AS next
    )
    SELECT coalesce(jsonb_object_agg(destination, to_jsonb(bound) - 'destination'), '{}')
    FROM (
        SELECT destination, min(id) AS fresh_from, min(since) AS since_from,
               CASE WHEN count(since) > 0 THEN timestamptz '-infinity' END AS scheduled_from,
               jsonb '{}' AS groups,
               CASE WHEN bool_or(may_have_groups) THEN bigint '-9223372036854775808' END AS unlisted_from
        FROM (
            SELECT destination, id, NULL::timestamptz AS since, false AS may_have_groups FROM fresh
            UNION ALL
            SELECT destination, NULL, since, true FROM other
            UNION ALL
            SELECT destination, NULL, NULL, true FROM held
        ) AS found
        WHERE destination <> ''
        GROUP BY destination
    ) AS bound
$function$;
COMMENT ON FUNCTION outbox.first_bounds IS 'Part of outbox.move_bookmark: bounds from the first index entries of each destination. Its groups get no bound yet.';

CREATE OR REPLACE FUNCTION outbox.bound_groups(bounds jsonb, most_groups integer) RETURNS jsonb
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    lowest_id    CONSTANT bigint := -9223372036854775808;
    most_ids     CONSTANT integer := 100000;
    most_delayed CONSTANT integer := 100;
    names        CONSTANT text[] := ARRAY(SELECT b.destination FROM outbox.unpack_bounds(bounds) AS b WHERE b.unlisted_from = lowest_id);
    n_left       integer := most_groups;
    room         integer;
    name         text;
    heads        jsonb;
    n_heads      integer;
    ids          bigint[];
BEGIN
    FOREACH name IN ARRAY names LOOP
        room := greatest(n_left, most_groups / cardinality(names) + 1);

        -- Short groups are cheapest to read entry by entry. After those entries, it jumps from head to head.
        -- Both need only the index, whereas outbox.group_heads would read each head's row.
        WITH RECURSIVE short AS MATERIALIZED (
            SELECT entry.message_group, min(entry.id) AS id, count(*) AS n_entries
            FROM (
                SELECT m.message_group, m.id
                FROM outbox.message AS m
                WHERE m.destination = name AND m.message_group IS NOT NULL AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
                ORDER BY m.message_group, m.id
                LIMIT room + 1
            ) AS entry
            GROUP BY entry.message_group
        ),
        further (message_group, id, n_groups) AS (
            SELECT max(message_group), NULL::bigint, count(*) FROM short HAVING sum(n_entries) > room
            UNION ALL
            SELECT head.message_group, head.id, further.n_groups + 1
            FROM further
            CROSS JOIN LATERAL (
                SELECT m.message_group, m.id
                FROM outbox.message AS m
                WHERE m.destination = name AND m.message_group > further.message_group
                  AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
                ORDER BY m.message_group, m.id
                LIMIT 1
            ) AS head
            WHERE further.n_groups <= room
        )
        SELECT coalesce(jsonb_object_agg(head.message_group, head.id), '{}'), count(*) INTO heads, n_heads
        FROM (
            SELECT message_group, id FROM short
            UNION ALL
            SELECT message_group, id FROM further WHERE id IS NOT NULL
        ) AS head;
        n_left := n_left - n_heads;
        IF n_heads <= room THEN
            bounds := jsonb_set(bounds, ARRAY[name], (bounds -> name) || jsonb_build_object('groups', heads, 'unlisted_from', NULL));
            CONTINUE;
        END IF;

        -- There are too many groups to list. A backlog is worth reading, to list its oldest groups. Delayed or held groups are not.
        -- They stay without a bound, and outbox.due_groups then finds the due ones.
        WITH grouped AS MATERIALIZED (
            SELECT m.id, m.available_at IS NOT NULL OR m.holds_group AS is_delayed
            FROM outbox.message AS m
            WHERE m.destination = name AND m.message_group IS NOT NULL AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
            ORDER BY m.message_group, m.id
            LIMIT most_ids + 1
        )
        SELECT ARRAY(SELECT id FROM grouped) INTO ids
        WHERE NOT EXISTS (SELECT FROM grouped WHERE is_delayed OFFSET least(most_delayed, room));
        IF cardinality(ids) > most_ids THEN
            RETURN NULL;
        ELSIF ids IS NOT NULL THEN
            bounds := outbox.widen_bounds(jsonb_set(bounds, ARRAY[name, 'unlisted_from'], 'null'), NULL, NULL, ids);
        END IF;
    END LOOP;
    RETURN bounds;
END
$function$;
COMMENT ON FUNCTION outbox.bound_groups IS 'Part of outbox.move_bookmark: lists the groups of each destination that has no bound for them. NULL if that would read over 100,000 messages of one.';
