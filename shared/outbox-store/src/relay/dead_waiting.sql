-- outbox.dead_waiting
-- Count the dead messages that wait for an operator, in all destinations. Expired and erased ones don't.
--   $1 bigint most to count
--   $2 bigint most dead messages to read
--   $3 bigint most table pages to read. Without track_counts, only $2 limits them.
-- Returns n_messages. It is at least 1 if $2 or $3 ended the count, because an unread message may wait.
-- Uses message_dead_idx.
SELECT coalesce((
    SELECT greatest(n_waiting, has_next::integer)
    FROM (
        SELECT count(*) FILTER (WHERE waits) OVER so_far AS n_waiting, row_number() OVER so_far AS n_rows,
               n_fetched - min(n_fetched) OVER so_far AS n_pages, lead(waits) OVER so_far IS NOT NULL AS has_next
        FROM (
            SELECT m.dead_reason IS DISTINCT FROM 'expired' AND m.erased_at IS NULL AS waits,
                   pg_stat_get_xact_blocks_fetched('outbox.message'::regclass) AS n_fetched
            FROM outbox.message AS m
            WHERE m.dead_at IS NOT NULL
            ORDER BY m.destination, m.id
        ) AS metered
        WINDOW so_far AS (ROWS UNBOUNDED PRECEDING)
    ) AS step
    WHERE NOT has_next OR n_waiting >= $1::bigint OR n_rows >= $2::bigint OR n_pages >= $3::bigint
    LIMIT 1
), 0) AS n_messages
