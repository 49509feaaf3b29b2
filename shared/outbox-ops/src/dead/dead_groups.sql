-- outbox.dead_groups
-- Count the dead messages per destination and code, the newest first, up to a limit.
--   $1 text    destination, or NULL for all
--   $2 bigint  most rows to count
--   $3 bigint  most table pages to read. After either limit, each destination still counts 100, so that none is hidden.
-- Returns destination, code, n_messages, oldest_dead_seconds, held_groups and is_partial (the destination may have more).
-- Those that hold groups come first, and then the largest.
-- Uses message_dead_idx.
WITH RECURSIVE counted (destination, n_left, n_pages_left, is_partial, codes, counts, deaths, holds) AS (
    SELECT ''::text COLLATE "C", $2::bigint, $3::bigint, false, NULL::text[], NULL::bigint[], NULL::timestamptz[], NULL::bigint[]
    UNION ALL
    SELECT next.destination, counted.n_left - last.n_rows, counted.n_pages_left - last.n_pages, last.has_next,
           total.codes, total.counts, total.deaths, total.holds
    FROM counted
    CROSS JOIN LATERAL (
        SELECT m.destination
        FROM outbox.message AS m
        WHERE m.dead_at IS NOT NULL
          AND m.destination > counted.destination
          AND ($1::text IS NULL OR (m.destination >= $1 AND m.destination <= $1))
        ORDER BY m.destination, m.id
        LIMIT 1
    ) AS next
    -- Finds the last row within the limits. Postgres counts the table pages that this session has fetched.
    CROSS JOIN LATERAL (
        SELECT *
        FROM (
            SELECT row_number() OVER so_far AS n_rows, n_fetched - min(n_fetched) OVER so_far AS n_pages,
                   lead(dead_at) OVER so_far IS NOT NULL AS has_next
            FROM (
                SELECT m.dead_at, pg_stat_get_xact_blocks_fetched('outbox.message'::regclass) AS n_fetched
                FROM outbox.message AS m
                WHERE m.dead_at IS NOT NULL
                  AND m.destination >= next.destination AND m.destination <= next.destination
                ORDER BY m.destination DESC, m.id DESC
            ) AS metered
            WINDOW so_far AS (ROWS UNBOUNDED PRECEDING)
        ) AS step
        WHERE NOT has_next OR n_rows > 100 AND (n_rows > counted.n_left OR n_pages > counted.n_pages_left)
        LIMIT 1
    ) AS last
    CROSS JOIN LATERAL (
        SELECT array_agg(code) AS codes, array_agg(n_messages) AS counts, array_agg(dead_at) AS deaths, array_agg(held_groups) AS holds
        FROM (
            SELECT code, count(*) AS n_messages, min(dead_at) AS dead_at, count(DISTINCT held_group) AS held_groups
            FROM (
                SELECT m.last_error_code AS code, m.dead_at, CASE WHEN m.holds_group THEN m.message_group END AS held_group
                FROM outbox.message AS m
                WHERE m.dead_at IS NOT NULL
                  AND m.destination >= next.destination AND m.destination <= next.destination
                ORDER BY m.destination DESC, m.id DESC
                LIMIT last.n_rows
            ) AS dead
            GROUP BY code
        ) AS of_code
    ) AS total
)
SELECT destination, code, n_messages,
       extract(epoch FROM now() - dead_at)::double precision AS oldest_dead_seconds,
       held_groups, is_partial
FROM counted
CROSS JOIN unnest(codes, counts, deaths, holds) AS of_code (code, n_messages, dead_at, held_groups)
ORDER BY held_groups > 0 DESC, n_messages DESC, destination, code
