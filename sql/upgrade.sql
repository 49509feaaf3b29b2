-- Upgrades an outbox of schema version 8 or later with psql, in the same steps as `outbox migrate`:
--   psql -f sql/upgrade.sql
-- Run it as the schema's owner, without -1. After an interruption, run it again.
-- Producers keep running, and so do the last release's relays.

\set ON_ERROR_STOP on
\set AUTOCOMMIT on
\set QUIET on
SET client_min_messages = warning;
SET statement_timeout = 0;
SELECT count(set_config(name, '0', false)) AS is_set FROM pg_settings WHERE name = 'transaction_timeout' \gset

DO $start$
BEGIN
    -- The lock of `outbox migrate`. The commits let its holder's index build finish, which waits for open transactions.
    WHILE NOT pg_try_advisory_lock(x'006f7574626f7821'::bigint) LOOP
        PERFORM pg_sleep(0.1);
        COMMIT;
    END LOOP;
END
$start$;

\ir upgrade/check.sql
\ir upgrade/open_views.sql

-- From version 20 on, schema_version() fails in a schema that was renamed or copied, until a migration has repaired it.
SELECT to_regprocedure('outbox.installed_version()') IS NULL AS is_before_20 \gset
\if :is_before_20
    \ir upgrade/to_20.sql
\endif
SELECT to_regprocedure('outbox.installed_version()') IS NOT NULL AS is_next \gset
\if :is_next
    SELECT outbox.installed_version() < 21 AS is_pending \gset
    \if :is_pending
        \ir migrations/V21__release_0_5.sql
    \endif
    SELECT outbox.installed_version() < 22 AS is_pending \gset
    \if :is_pending
        \ir migrations/V22__release_0_6.sql
    \endif
    SELECT outbox.installed_version() < 23 AS is_pending \gset
    \if :is_pending
        \ir migrations/V23__release_0_7.sql
    \endif
    SELECT outbox.installed_version() < 24 AS is_pending \gset
    \if :is_pending
        \ir migrations/V24__release_0_8.sql
    \endif
    SELECT outbox.installed_version() < 25 AS is_pending \gset
    SET lock_timeout = 0; -- Building an index blocks nobody.
    \if :is_pending
        \ir upgrade/index_25.sql
        \ir migrations/V25__release_0_12.sql
    \endif
    \ir upgrade/index_26.sql
    \ir migrations/V26__release_0_13.sql
\endif

SELECT CASE WHEN outbox.schema_version() >= 26 THEN 'up to date' ELSE 'not finished: see the warning above' END AS outcome \gset
\echo :outcome
SELECT pg_advisory_unlock(x'006f7574626f7821'::bigint) AS unlocked \gset
