-- Upgrades an outbox of schema version 8 or later with psql, in the same steps as `outbox migrate`:
--   psql -f sql/upgrade.sql
-- Run it as the schema's owner, without -1. Producers and relays keep running. After an interruption, run it again.

\set ON_ERROR_STOP on
\set AUTOCOMMIT on
\set QUIET on
SET client_min_messages = warning;
SET statement_timeout = 0;
SELECT count(set_config(name, '0', false)) AS is_set FROM pg_settings WHERE name = 'transaction_timeout' \gset

DO $start$
BEGIN
    IF outbox.schema_version() < 8 THEN
        RAISE EXCEPTION 'the outbox has version %: first apply sql/migrations up to V8', outbox.schema_version();
    END IF;
    -- The lock of `outbox migrate`. The commits let its holder's index build finish, which waits for open transactions.
    WHILE NOT pg_try_advisory_lock(x'006f7574626f7821'::bigint) LOOP
        PERFORM pg_sleep(0.1);
        COMMIT;
    END LOOP;
END
$start$;

\set migration V9__misspelt_destinations
\ir upgrade/apply.sql
\set migration V10__payloads_as_json
\ir upgrade/apply.sql
\set migration V11__rights_of_consumers
\ir upgrade/apply.sql
\set migration V12__payloads_apart
\ir upgrade/apply.sql
\set migration V13__wake_ups
\ir upgrade/apply.sql
\set migration V14__repeated_row_id
\ir upgrade/apply.sql
\set migration V15__serializable_upsert
\ir upgrade/apply.sql

-- Later migrations take their own locks. If one stops with a warning, those after it are skipped.
SELECT outbox.schema_version() = 15 AS is_next \gset
\if :is_next
    \ir upgrade/own_payloads.sql
    \ir migrations/V16__one_table.sql
\endif
SELECT outbox.schema_version() = 15 AS is_subscriber \gset
\if :is_subscriber
    BEGIN;
    \ir upgrade/lock.sql
    \ir upgrade/subscriber.sql
    COMMIT;
\endif
SELECT outbox.schema_version() = 16 AS is_next \gset
\if :is_next
    \ir migrations/V17__groups.sql
\endif
SELECT outbox.schema_version() = 17 AS is_next \gset
\if :is_next
    \ir migrations/V18__producers.sql
\endif
SELECT outbox.schema_version() = 18 AS is_next \gset
\if :is_next
    \ir migrations/V19__replay_and_erase.sql
\endif
SELECT outbox.schema_version() = 19 AS is_next \gset
\if :is_next
    \ir migrations/V20__release_0_4.sql
\endif

SELECT CASE WHEN outbox.schema_version() >= 20 THEN 'up to date' ELSE 'not finished: see the warning above' END AS outcome \gset
\echo :outcome
SELECT pg_advisory_unlock(x'006f7574626f7821'::bigint) AS unlocked \gset
