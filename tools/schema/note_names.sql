-- Notes the names in the outbox's schema after a migration, for names.sql. Version 8 was the first release, and stands for those before.
CREATE TEMPORARY TABLE IF NOT EXISTS noted (version integer, kind text, name text);
-- Some functions appear earlier in an outbox that has been used.
DO $$ BEGIN PERFORM nextval('outbox.message_id_seq'); END $$;
WITH relations AS (
    SELECT oid, relname, relkind FROM pg_class WHERE relnamespace = 'outbox'::regnamespace
)
INSERT INTO noted
SELECT greatest(outbox.schema_version(), 8), kind, name
FROM (
    SELECT CASE WHEN relkind IN ('r', 'v') THEN 'table' ELSE 'index' END AS kind, relname::text AS name FROM relations
    UNION SELECT 'table', typname FROM pg_type WHERE typnamespace = 'outbox'::regnamespace AND typtype = 'd'
    UNION SELECT 'function', proname FROM pg_proc WHERE pronamespace = 'outbox'::regnamespace
    UNION SELECT 'trigger', relname || '.' || tgname FROM relations JOIN pg_trigger ON tgrelid = relations.oid
    UNION SELECT 'column', relname || '.' || attname FROM relations JOIN pg_attribute ON attrelid = relations.oid
          WHERE relkind = 'r' AND attnum > 0 AND NOT attisdropped
) AS found;
