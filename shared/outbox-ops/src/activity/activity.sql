-- outbox.activity
-- Sum the reports of recent runs in even steps of time. The last step contains the present.
--   $1 bigint  length of a step, in seconds
--   $2 integer number of steps
--   $3 text    only the figures of this destination (relay/figures.rs), or NULL for all
-- Returns a row per step, oldest first: at_ms (its start), published, failed and waiting_seconds (the greatest age of a due
-- message at the end of a run). Every row also has now_ms, last_trouble_ms, recorded_since_ms and is_partial (a run may have
-- left the destination out, because it had too many or its relay is older than version 19).
-- A lingering run can cover several steps. Its counts are spread evenly over its duration, and still add up after rounding.
-- Idle runs share a row. It shows that no run left anything waiting from its idle_since to its end.
-- Uses run_latest_idx. record_run keeps at most 50,000 runs of the relay.
WITH step AS MATERIALIZED (
    SELECT (floor(date_part('epoch', now()) / $1::bigint) - n) * $1 AS start
    FROM generate_series(0, $2::integer - 1) AS n
),
-- Each OFFSET keeps the planner from computing a column again for each use.
unpacked AS (
    SELECT id, function, error_code, started_at, ended_at,
           report #> '{}' AS report -- A long report is decompressed once here, and not once for each key.
    FROM outbox.run
    WHERE function IN ('relay', 'purge')
      AND ended_at >= (SELECT to_timestamp(min(start)) FROM step)
      AND ($3::text IS NULL OR function = 'relay')
    OFFSET 0
),
totals AS NOT MATERIALIZED (
    SELECT id, function, error_code,
           date_part('epoch', started_at) AS started,
           date_part('epoch', ended_at) AS ended,
           (report -> 'idle_since')::double precision AS idle_since,
           (report -> 'dispatched')::bigint AS published,
           (report -> 'retried')::bigint + (report -> 'dead')::bigint AS failed,
           (report ->> 'oldest_due_seconds')::double precision AS waiting_seconds,
           report #> ARRAY['by_destination', $3] AS own,
           report ? 'by_destination' AS has_figures,
           report ? 'by_destination_cut' AS is_cut
    FROM unpacked
    OFFSET 0
),
recent AS (
    SELECT id, function, error_code, started, ended, idle_since, published, failed, waiting_seconds, false AS is_partial
    FROM totals
    WHERE $3 IS NULL
    UNION ALL
    SELECT id, function, error_code, started, ended, idle_since, (own -> 0)::bigint, (own -> 1)::bigint,
           CASE WHEN waiting_seconds IS NOT NULL AND NOT is_partial THEN coalesce((own ->> 2)::double precision, 0) END,
           is_partial
    FROM totals
    CROSS JOIN LATERAL (
        SELECT own IS NULL AND (is_cut OR NOT has_figures AND (published > 0 OR failed > 0 OR waiting_seconds > 0) IS TRUE)
    ) AS left_out (is_partial)
    WHERE $3 IS NOT NULL
),
-- The runs inside one step become one span. A run that crosses into another step is a span of its own.
span AS MATERIALIZED (
    SELECT min(started) AS started,
           max(ended) AS ended,
           min(idle_since) AS idle_since,
           sum(published)::double precision AS published,
           sum(failed)::double precision AS failed,
           max(waiting_seconds) AS waiting_seconds,
           max(ended) FILTER (WHERE error_code IS NOT NULL OR failed > 0) AS last_trouble,
           min(started) FILTER (WHERE function = 'relay') AS recorded_since,
           bool_or(is_partial) AS is_partial
    FROM recent
    GROUP BY floor(ended / $1), CASE WHEN floor(started / $1) < floor(ended / $1) THEN id END
),
idle AS MATERIALIZED (
    SELECT greatest(idle_since, (SELECT min(start) FROM step)) AS since, ended FROM span WHERE idle_since IS NOT NULL
)
SELECT (step.start * 1000)::bigint AS at_ms,
       coalesce(sum(round(span.published * done.at_end) - round(span.published * done.at_start)), 0)::bigint AS published,
       coalesce(sum(round(span.failed * done.at_end) - round(span.failed * done.at_start)), 0)::bigint AS failed,
       coalesce(max(span.waiting_seconds) FILTER (WHERE span.ended < step.start + $1),
                (SELECT 0 FROM idle WHERE idle.since < step.start + $1 AND idle.ended >= step.start LIMIT 1)) AS waiting_seconds,
       (extract(epoch FROM now()) * 1000)::bigint AS now_ms,
       (SELECT max(last_trouble) * 1000 FROM span)::bigint AS last_trouble_ms,
       (SELECT least(min(recorded_since), (SELECT min(since) FROM idle)) * 1000 FROM span)::bigint AS recorded_since_ms,
       EXISTS (SELECT FROM span WHERE is_partial) AS is_partial
FROM step
LEFT JOIN span ON span.started < step.start + $1 AND span.ended >= step.start
CROSS JOIN LATERAL (
    SELECT greatest((step.start - span.started) / nullif(span.ended - span.started, 0), 0) AS at_start,
           least((step.start + $1 - span.started) / nullif(span.ended - span.started, 0), 1) AS at_end
) AS done
GROUP BY step.start
ORDER BY step.start
