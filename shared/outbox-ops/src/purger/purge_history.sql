-- outbox.purge_history
-- Find what earlier purges reveal about the settings that a purge by hand should have.
-- Returns has_archived, and is_older_release: whether a release that records no settings has purged since the last deployed purge that
-- does. The reports of such a release lack the key deployed.
-- It goes through run_latest_idx, and reads at most the latest 1,000 purges.
WITH latest AS MATERIALIZED (
    SELECT ended_at, report FROM outbox.run WHERE function = 'purge' ORDER BY ended_at DESC LIMIT 1000
)
SELECT EXISTS (SELECT FROM latest WHERE report ? 'archive' OR report -> 'archived' > '0') AS has_archived,
       (SELECT NOT report ? 'deployed' FROM latest WHERE NOT report @> '{"deployed": false}' ORDER BY ended_at DESC LIMIT 1) IS TRUE
           AS is_older_release
