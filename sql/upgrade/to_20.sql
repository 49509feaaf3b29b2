-- Part of ../upgrade.sql: applies the migrations from version 8 to 20.
DO $start$
BEGIN
    IF outbox.schema_version() < 8 THEN
        RAISE EXCEPTION 'the outbox has version %: first apply sql/migrations up to V8', outbox.schema_version();
    END IF;
END
$start$;

\set migration V9__misspelt_destinations
\ir apply.sql
\set migration V10__payloads_as_json
\ir apply.sql
\set migration V11__rights_of_consumers
\ir apply.sql
\set migration V12__payloads_apart
\ir apply.sql
\set migration V13__wake_ups
\ir apply.sql
\set migration V14__repeated_row_id
\ir apply.sql
\set migration V15__serializable_upsert
\ir apply.sql

-- Later migrations take their own locks. If one stops with a warning, those after it are skipped.
SELECT outbox.schema_version() = 15 AS is_next \gset
\if :is_next
    \ir own_payloads.sql
    \ir ../migrations/V16__one_table.sql
\endif
SELECT outbox.schema_version() = 15 AS is_subscriber \gset
\if :is_subscriber
    BEGIN;
    \ir lock.sql
    \ir subscriber.sql
    COMMIT;
\endif
SELECT outbox.schema_version() = 16 AS is_next \gset
\if :is_next
    \ir ../migrations/V17__groups.sql
\endif
SELECT outbox.schema_version() = 17 AS is_next \gset
\if :is_next
    \ir ../migrations/V18__producers.sql
\endif
SELECT outbox.schema_version() = 18 AS is_next \gset
\if :is_next
    \ir ../migrations/V19__replay_and_erase.sql
\endif
SELECT outbox.schema_version() = 19 AS is_next \gset
\if :is_next
    \ir ../migrations/V20__release_0_4.sql
\endif
