-- outbox.relay_settings
-- Find the settings that relays have now, from each relay's latest run within the last three minutes.
-- Returns digest and run_by: for each digest, the relay that ran last. Old rows have none, and are left out.
-- It goes through run_latest_idx, and reads at most the latest 5,000 runs.
WITH recent AS MATERIALIZED (
    SELECT run_by, ended_at, report ->> 'settings' AS digest
    FROM outbox.run
    WHERE function = 'relay' AND ended_at > now() - interval '3 minutes'
    ORDER BY ended_at DESC
    LIMIT 5000
),
latest AS (
    SELECT DISTINCT ON (run_by) run_by, ended_at, digest FROM recent ORDER BY run_by, ended_at DESC
)
SELECT DISTINCT ON (digest) digest, run_by
FROM latest
WHERE digest IS NOT NULL
ORDER BY digest, ended_at DESC
