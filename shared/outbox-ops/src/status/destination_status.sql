-- outbox.destination_status
-- Count each destination's due, retrying, scheduled, claimed, dead and held messages, and find how long the oldest has been due.
--   $1 bigint  how many rows of each kind to count, shared among the destinations
--   $2 bigint  how many table pages to read freely. After that, the destinations share as many again for each scan of due messages
--              and for the dead codes, and a quarter as many for each other scan.
-- Returns the columns of the view outbox.backlog, and:
--   is_bounded              counting stopped at a limit for some kind
--   age_is_bounded          an uncounted message may be older
--   due_since_us            when the oldest became due, in microseconds since 1970
--   oldest_waiting_seconds  the time since the oldest message that was read was enqueued
--   held_group              one of the held groups
--   dead_codes              an array of code, messages, oldest_dead_seconds, latest_dead_seconds and first_id, for the newest dead messages
--   is_unrecorded           relays have recorded their destinations in the last seven days, but not this one
--   failures                for each error code among the counted unfinished messages, the first id that has it
-- Uses message_fresh_idx, message_scheduled_idx, message_age_idx, message_dead_idx, message_held_idx and message_group_idx.
--
-- A message that stays for long lies among sent ones, so each can cost a read from disk. Even an index-only scan reads the pages that have
-- changed since the last vacuum. So the scans watch Postgres's count of the table pages that this session has fetched. Without
-- track_counts, only $1 limits them. Every scan takes five rows whatever they cost, so no limit hides a destination's trouble.
WITH RECURSIVE with_dead (destination) AS (
    SELECT '' COLLATE "C"
    UNION ALL
    SELECT (SELECT m.destination
            FROM outbox.message AS m
            WHERE m.destination > with_dead.destination AND m.dead_at IS NOT NULL
            ORDER BY m.destination, m.id
            LIMIT 1)
    FROM with_dead
    WHERE with_dead.destination IS NOT NULL
),
bounded AS MATERIALIZED (
    SELECT *
    -- begin bounds NULL
    FROM outbox.bounds(NULL)
    -- end bounds
    AS bounds
),
named AS MATERIALIZED (
    SELECT destination COLLATE "C" AS destination, fresh_from, scheduled_from, since_from, groups, unlisted_from FROM bounded
    UNION ALL
    SELECT destination, NULL, NULL, NULL, '{}', NULL
    FROM with_dead
    WHERE destination <> '' AND destination NOT IN (SELECT destination FROM bounded)
    ORDER BY 1
),
own_index AS MATERIALIZED (
    SELECT indexrelid AS id FROM pg_catalog.pg_index WHERE indrelid = 'outbox.message'::regclass AND indpred IS NOT NULL
),
share AS MATERIALIZED (
    SELECT greatest($1::bigint / greatest(count(*), 1), 1000) AS n_rows,
           greatest($2::bigint / 4 / greatest(count(*), 1), 5) AS n_pages,
           -- Live traffic is still in memory, and cutting its count would make a healthy burst look overdue.
           now() - interval '5 minutes' AS live_from,
           -- A page counts each time that it is fetched, so a small table gets no limit.
           CASE WHEN pg_relation_size('outbox.message'::regclass) > $2 * current_setting('block_size')::integer
               THEN pg_stat_get_xact_blocks_fetched('outbox.message'::regclass) + $2
           END AS free_until,
           (SELECT sum(pg_stat_get_xact_tuples_fetched(id)) FROM own_index) + $2 AS rows_free_until
    FROM named
),
counted AS MATERIALIZED (
    SELECT named.destination, share.n_rows, share.n_pages, share.free_until, found.*
    FROM named
    CROSS JOIN share
    CROSS JOIN LATERAL (
        -- The first messages whose time has not come. If there are more, they are counted in an index.
        WITH later AS MATERIALIZED (
            SELECT m.ctid, m.id, m.created_at, m.available_at, m.first_failed_at, m.locked_until, m.last_error_code
            FROM outbox.message AS m
            WHERE m.destination = named.destination
              AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) >= named.since_from
              AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) > now()
              AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
            ORDER BY coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
            LIMIT share.n_pages
        ),
        -- With a bookmark, a scan by age visits all that was sent since the oldest got stuck. But only that scan skips the later messages.
        way AS MATERIALIZED (
            SELECT count(*) AS n_later, count(*) = share.n_pages AS has_more_later,
                   count(*) = share.n_pages OR named.unlisted_from IS NOT NULL AS is_by_age
            FROM later
        ),
        by_age AS NOT MATERIALIZED (
            SELECT m.ctid, m.id, m.created_at, m.available_at, m.first_failed_at, m.locked_until, m.last_error_code
            FROM outbox.message AS m
            WHERE m.destination = named.destination
              AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) BETWEEN named.since_from AND now()
              AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
            ORDER BY coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
        ),
        ungrouped AS NOT MATERIALIZED (
            SELECT m.ctid, m.id, m.created_at, m.available_at, m.first_failed_at, m.locked_until, m.last_error_code
            FROM outbox.message AS m
            WHERE m.destination = named.destination AND m.available_at >= named.scheduled_from
              AND m.message_group IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
            ORDER BY m.available_at, m.id
            OFFSET 0
        ),
        -- This includes the dead messages that hold them.
        in_listed_groups AS NOT MATERIALIZED (
            SELECT m.*
            FROM jsonb_each_text(named.groups) AS listed
            CROSS JOIN LATERAL (
                SELECT m.ctid, m.id, m.created_at, m.available_at, m.first_failed_at, m.locked_until, m.last_error_code, m.holds_group
                FROM outbox.message AS m
                WHERE m.destination = named.destination
                  AND (m.message_group, m.id) >= (listed.key, listed.value::bigint) AND m.message_group <= listed.key
                  AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
                ORDER BY m.message_group, m.id
                OFFSET 0
            ) AS m
        ),
        -- The grouped or delayed messages whose time has come, including those that are retrying.
        waiting AS NOT MATERIALIZED (
            SELECT * FROM by_age WHERE (SELECT is_by_age FROM way)
            UNION ALL
            SELECT *
            FROM (
                TABLE ungrouped
                UNION ALL
                SELECT ctid, id, created_at, available_at, first_failed_at, locked_until, last_error_code
                FROM in_listed_groups WHERE named.since_from IS NOT NULL AND NOT holds_group
            ) AS m
            WHERE (SELECT NOT is_by_age FROM way) AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) <= now()
        ),
        fresh AS NOT MATERIALIZED (
            SELECT m.ctid, m.id, m.created_at, m.available_at, m.locked_until, m.last_error_code
            FROM outbox.message AS m
            WHERE named.fresh_from IS NOT NULL
              AND (m.destination, m.id) >= (named.destination, named.fresh_from) AND m.destination <= named.destination
              AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
            ORDER BY m.destination, m.id
        ),
        dead AS NOT MATERIALIZED (
            SELECT
            FROM outbox.message AS m
            WHERE m.destination >= named.destination AND m.destination <= named.destination AND m.dead_at IS NOT NULL
            ORDER BY m.destination, m.id
        ),
        holding AS NOT MATERIALIZED (
            SELECT m.message_group, count(*) AS n_dead
            FROM outbox.message AS m
            WHERE m.holds_group AND m.destination >= named.destination AND m.destination <= named.destination
            GROUP BY m.destination, m.message_group
            ORDER BY m.destination, m.message_group
        ),
        -- The messages behind each group's first dead one, from the indexes alone. A group without any gives a row too, so that the
        -- scan can stop there.
        held AS NOT MATERIALIZED (
            SELECT (behind.id IS NOT NULL)::integer AS n_messages
            FROM holding
            CROSS JOIN LATERAL (
                SELECT m.id
                FROM outbox.message AS m
                WHERE m.destination = named.destination AND m.message_group <= holding.message_group
                  AND (m.message_group, m.id)
                      >= (holding.message_group, least((named.groups ->> holding.message_group)::bigint, named.unlisted_from))
                  AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
                  AND m.id = (SELECT d.id
                              FROM outbox.message AS d
                              WHERE (d.destination, d.id) >= (m.destination, m.id) AND d.dead_at IS NOT NULL
                              ORDER BY d.destination, d.id
                              LIMIT 1)
                ORDER BY m.message_group, m.id
                LIMIT 1
            ) AS head
            LEFT JOIN LATERAL (
                SELECT m.id
                FROM outbox.message AS m
                WHERE m.destination = named.destination
                  AND (m.message_group, m.id) > (holding.message_group, head.id) AND m.message_group <= holding.message_group
                  AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group)
                ORDER BY m.message_group, m.id
                OFFSET holding.n_dead - 1
            ) AS behind ON true
            WHERE named.since_from IS NOT NULL
        ),
        -- From the indexes alone. The dead messages are subtracted first, so that a sum that is cut is a lower bound.
        waiting_or_later (n_messages) AS NOT MATERIALIZED (
            (SELECT 1::bigint
             FROM outbox.message AS m
             WHERE named.unlisted_from IS NOT NULL AND m.destination >= named.destination AND m.destination <= named.destination
               AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
             ORDER BY m.destination)
            UNION ALL
            SELECT 1 FROM ungrouped WHERE named.unlisted_from IS NULL
            UNION ALL
            SELECT -n_dead FROM holding WHERE named.unlisted_from IS NULL
            UNION ALL
            SELECT 1 FROM in_listed_groups WHERE named.unlisted_from IS NULL
        ),
        -- Each scan runs to its last row or to a limit. Only the first two need the table.
        scan AS MATERIALIZED (
            SELECT kind, coalesce(last.n_messages, 0) AS n_messages, last.has_next IS TRUE AS is_cut, last.since
            FROM (VALUES ('fresh', 4), ('waiting', 4), ('holding', 1), ('held', 1), ('dead', 1), ('all fresh', 1), ('waiting or later', 1))
                AS kinds (kind, n_shares)
            LEFT JOIN LATERAL (
                SELECT *
                FROM (
                    SELECT since, is_live, n_fetched, n_fetched - min(n_fetched) OVER so_far AS n_pages, row_number() OVER so_far AS n_rows,
                           sum(n_messages::integer) OVER so_far AS n_messages, lead(true, 1, false) OVER so_far AS has_next,
                           min(ctid) OVER so_far AS lowest, max(ctid) OVER so_far AS highest
                    FROM (
                        SELECT entry.*, pg_stat_get_xact_blocks_fetched('outbox.message'::regclass) AS n_fetched
                        FROM (
                            SELECT 1, created_at, created_at > share.live_from, ctid FROM fresh WHERE kind = 'fresh'
                            UNION ALL
                            SELECT 1, coalesce(first_failed_at, greatest(created_at, available_at)),
                                   available_at IS NULL AND created_at > share.live_from, ctid
                            FROM waiting WHERE kind = 'waiting'
                            UNION ALL
                            SELECT 1, NULL, false, NULL FROM holding WHERE kind = 'holding'
                            UNION ALL
                            SELECT n_messages, NULL, false, NULL FROM held WHERE kind = 'held'
                            UNION ALL
                            SELECT 1, NULL, false, NULL FROM dead WHERE kind = 'dead'
                            UNION ALL
                            SELECT 1, NULL, false, NULL FROM fresh
                            WHERE kind = 'all fresh' AND (SELECT created_at FROM fresh LIMIT 1) <= share.live_from
                            UNION ALL
                            SELECT n_messages, NULL, false, NULL FROM waiting_or_later
                            WHERE kind = 'waiting or later' AND (SELECT has_more_later FROM way)
                        ) AS entry (n_messages, since, is_live, ctid)
                        OFFSET 0
                    ) AS metered
                    WINDOW so_far AS (ROWS UNBOUNDED PRECEDING)
                ) AS step
                WHERE NOT has_next
                   OR step.n_rows >= share.n_rows
                   OR step.n_rows >= 5 AND NOT is_live AND step.n_pages >= n_shares * share.n_pages AND n_fetched > share.free_until
                      -- Interleaved groups fetch the same few pages again and again. A ctid is (page, row).
                      AND ((highest::text::point)[0] - (lowest::text::point)[0] < n_shares * share.n_pages) IS NOT TRUE
                      -- The visibility map's pages count too, so check that rows were fetched. has_next makes this run for each row.
                      AND (SELECT sum(pg_stat_get_xact_tuples_fetched(id)) FROM own_index WHERE has_next) > share.rows_free_until
                LIMIT 1
            ) AS last ON true
        ),
        classified AS (
            SELECT m.*, coalesce(first_failed_at, greatest(created_at, available_at)) AS since,
                   CASE
                       WHEN locked_until > now() THEN 'claimed'
                       WHEN available_at IS NULL OR available_at <= now() THEN 'due'
                       WHEN first_failed_at IS NOT NULL THEN 'retrying'
                       ELSE 'scheduled'
                   END AS class
            FROM (
                -- A failure sets available_at.
                SELECT true AS is_fresh, ctid, id, created_at, available_at, NULL::timestamptz AS first_failed_at,
                       locked_until, last_error_code
                FROM (TABLE fresh LIMIT (SELECT n_messages FROM scan WHERE kind = 'fresh')) AS m
                UNION ALL
                SELECT false, * FROM later
                UNION ALL
                (SELECT false, * FROM waiting LIMIT (SELECT n_messages FROM scan WHERE kind = 'waiting'))
                UNION ALL
                -- A long group must not hide the failures of newer messages.
                SELECT false, *
                FROM (TABLE ungrouped LIMIT share.n_pages) AS m
                WHERE (SELECT is_cut AND is_by_age FROM scan, way WHERE kind = 'waiting')
                  AND m.first_failed_at > (SELECT since FROM scan WHERE kind = 'waiting') AND m.first_failed_at <= now()
            ) AS m
        )
        -- Relays claim fresh messages in order, so those after an unclaimed one count as due without being read.
        SELECT count(*) FILTER (WHERE class = 'due') + CASE
                   WHEN max(id) FILTER (WHERE is_fresh) = max(id) FILTER (WHERE is_fresh AND class = 'due')
                       THEN greatest((SELECT n_messages FROM scan WHERE kind = 'all fresh') - count(*) FILTER (WHERE is_fresh), 0)
                   ELSE 0
               END AS due,
               count(*) FILTER (WHERE class = 'retrying') AS retrying,
               count(*) FILTER (WHERE class = 'scheduled') + greatest((
                   SELECT every.n_messages - come.n_messages - way.n_later
                   FROM scan AS every, scan AS come, way
                   WHERE every.kind = 'waiting or later' AND come.kind = 'waiting' AND NOT come.is_cut
               ), 0) AS scheduled,
               count(*) FILTER (WHERE class = 'claimed') AS claimed,
               (SELECT n_messages FROM scan WHERE kind = 'dead') AS dead,
               (SELECT n_messages FROM scan WHERE kind = 'holding') AS held_groups,
               (SELECT n_messages FROM scan WHERE kind = 'held') AS held,
               (SELECT message_group FROM holding LIMIT 1) AS held_group,
               (SELECT bool_or(is_cut) FROM scan WHERE kind <> 'all fresh') AS is_cut,
               (SELECT is_cut FROM scan WHERE kind = 'dead') AS is_dead_cut,
               (SELECT is_cut FROM scan WHERE kind = 'fresh') AS is_fresh_cut,
               -- The oldest need not be among those counted.
               least(min(since) FILTER (WHERE since <= now()),
                     (SELECT coalesce(first_failed_at, greatest(created_at, available_at)) FROM by_age LIMIT 1)) AS due_since,
               min(created_at) AS waiting_since,
               -- Of equal keys, the last one stays.
               jsonb_object_agg(last_error_code, id ORDER BY id DESC)
                   FILTER (WHERE first_failed_at IS NOT NULL AND last_error_code IS NOT NULL) AS failures
        FROM classified
    ) AS found
)
SELECT counted.destination,
       least(due, n_rows) AS due,
       retrying,
       scheduled,
       least(claimed, n_rows) AS claimed,
       greatest(dead, held_groups) AS dead,
       coalesce(extract(epoch FROM now() - due_since), 0)::double precision AS oldest_due_seconds,
       EXISTS (
           SELECT FROM outbox.destination AS state
           WHERE state.name IN (counted.destination, '*')
             AND state.paused_at IS NOT NULL
       ) AS paused,
       EXISTS (
           SELECT FROM outbox.destination AS state
           WHERE state.name = counted.destination
             AND state.breaker_opened_at IS NOT NULL
       ) AS breaker_open,
       held_groups,
       held,
       is_cut OR greatest(due, claimed) > n_rows AS is_bounded,
       coalesce(extract(epoch FROM now() - least(waiting_since, due_since)), 0)::double precision AS oldest_waiting_seconds,
       held_group,
       ended.codes AS dead_codes,
       is_fresh_cut AS age_is_bounded, -- Ids don't show age, so an uncounted message may be older.
       (extract(epoch FROM nullif(due_since, '-infinity')) * 1000000)::bigint AS due_since_us,
       EXISTS (SELECT FROM outbox.destination AS state WHERE state.target_seen_at > now() - interval '7 days')
           AND NOT EXISTS (
               SELECT FROM outbox.destination AS state
               WHERE state.name = counted.destination AND state.target_seen_at > now() - interval '7 days'
           ) AS is_unrecorded,
       coalesce(failures, '{}') AS failures
FROM (SELECT *, sum(dead) OVER ()::bigint AS all_dead FROM counted) AS counted
-- Only the table has the codes. They add up to the dead count only if both are complete.
CROSS JOIN LATERAL (
    WITH dead_rows AS MATERIALIZED (
        SELECT m.id, m.last_error_code, m.dead_at, pg_stat_get_xact_blocks_fetched('outbox.message'::regclass) AS n_fetched
        FROM outbox.message AS m
        WHERE m.destination >= counted.destination AND m.destination <= counted.destination AND m.dead_at IS NOT NULL
        ORDER BY m.destination DESC, m.id DESC
        LIMIT counted.dead - is_dead_cut::integer
    ),
    -- Postgres reads dead_rows only as far as needed.
    cut AS (
        SELECT step.place - 1 AS n_rows
        FROM (SELECT n_fetched, row_number() OVER (ROWS UNBOUNDED PRECEDING) AS place FROM dead_rows) AS step
        WHERE counted.free_until IS NOT NULL
          AND step.n_fetched - (SELECT n_fetched FROM dead_rows LIMIT 1)
              >= greatest(counted.n_pages, $2 * counted.dead / greatest(counted.all_dead, 1))
        LIMIT 1
    )
    SELECT coalesce(jsonb_agg(of_code ORDER BY of_code.code), '[]') AS codes
    FROM (
        SELECT newest.last_error_code AS code,
               count(*) AS messages,
               min(newest.id) AS first_id,
               extract(epoch FROM now() - min(newest.dead_at))::double precision AS oldest_dead_seconds,
               extract(epoch FROM now() - max(newest.dead_at))::double precision AS latest_dead_seconds
        FROM (TABLE dead_rows LIMIT (SELECT n_rows FROM cut)) AS newest
        GROUP BY newest.last_error_code
    ) AS of_code
) AS ended
WHERE waiting_since IS NOT NULL OR dead > 0
ORDER BY counted.destination
