-- outbox.unfinished_runs
-- Look up how many scheduled purges in a row have run out of time.
-- Returns n_runs. Purges by hand, those that an error ended and those of older releases record no count, and don't change it.
-- It goes through run_latest_idx, and reads at most the latest 1,000 purges.
SELECT coalesce((
    SELECT (report -> 'unfinished_runs')::bigint
    FROM (SELECT ended_at, report FROM outbox.run WHERE function = 'purge' ORDER BY ended_at DESC LIMIT 1000) AS latest
    WHERE jsonb_typeof(report -> 'unfinished_runs') = 'number'
    ORDER BY ended_at DESC
    LIMIT 1
), 0) AS n_runs
