-- outbox.purge_history
-- Find what earlier purges reveal about the settings that a purge should have.
-- Returns has_archived, is_older_release, has_unrecorded and unrecorded_seconds.
-- is_older_release is whether a release that records no settings has purged since the last deployed purge that does. The reports of such
-- a release lack the key deployed.
-- An unrecorded purge is one by hand, or a deployed one that was refused. unrecorded_seconds is the retention in the last one's report.
-- One that failed counts only if there is no other, because it may never have applied its retention.
-- A refused purge repeats the retention of the purge by hand before it, whose row is deleted after a week.
-- It goes through run_latest_idx, and reads at most the latest 1,000 purges.
WITH latest AS MATERIALIZED (
    SELECT ended_at, report, report @> '{"deployed": false}' OR error_code IS NOT DISTINCT FROM 'purge_settings' AS is_unrecorded,
           coalesce(error_code <> 'purge_settings', false) AS has_failed
    FROM outbox.run
    WHERE function = 'purge'
    ORDER BY ended_at DESC
    LIMIT 1000
)
SELECT EXISTS (SELECT FROM latest WHERE report ? 'archive' OR report -> 'archived' > '0') AS has_archived,
       (SELECT NOT report ? 'deployed' FROM latest WHERE NOT is_unrecorded ORDER BY ended_at DESC LIMIT 1) IS TRUE AS is_older_release,
       EXISTS (SELECT FROM latest WHERE is_unrecorded) AS has_unrecorded,
       (SELECT (report ->> 'retention_seconds')::bigint FROM latest WHERE is_unrecorded ORDER BY has_failed, ended_at DESC LIMIT 1)
           AS unrecorded_seconds
