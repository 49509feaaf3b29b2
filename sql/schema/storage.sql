-- Keeps payloads out of the rows that claims and marks rewrite, with Postgres's own TOAST storage.
--
-- Postgres moves values to TOAST only from a row of over 2 kB. So complete_message adds 2 kB of padding to a row with a sizeable
-- payload. Postgres first moves out the payload and any longer headers. Only then does it compress columns with storage MAIN, and the
-- padding shrinks to about 50 bytes. The padding is a name[] because that type is large on disk and short in dumps and query results.
--
-- A row without padding is larger, and otherwise the same.
ALTER TABLE outbox.message
    ALTER COLUMN padding SET STORAGE MAIN,
    ALTER COLUMN destination SET STORAGE MAIN,
    ALTER COLUMN message_group SET STORAGE MAIN,
    ALTER COLUMN message_type SET STORAGE MAIN,
    ALTER COLUMN content_type SET STORAGE MAIN,
    ALTER COLUMN correlation_id SET STORAGE MAIN,
    ALTER COLUMN traceparent SET STORAGE MAIN,
    ALTER COLUMN tracestate SET STORAGE MAIN;

-- lz4 is several times faster than the default compression, and packs JSON as tightly.
DO $compression$
BEGIN
    ALTER TABLE outbox.message ALTER COLUMN payload SET COMPRESSION lz4, ALTER COLUMN padding SET COMPRESSION lz4;
EXCEPTION WHEN feature_not_supported THEN
    NULL; -- This server was built without it.
END
$compression$;
