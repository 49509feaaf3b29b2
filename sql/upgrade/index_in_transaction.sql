-- Builds the index of migration 12 unless it is there. Producers wait meanwhile, so a large table needs the index built beforehand.
DO $index$
BEGIN
    IF EXISTS (SELECT FROM pg_catalog.pg_index WHERE indexrelid = to_regclass('outbox.message_identity_new') AND indisvalid) THEN
        RETURN;
    ELSIF pg_relation_size('outbox.message') > 100 * 1024 * 1024 THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'the message table is too large to index while producers wait',
            HINT = 'First run this, outside a transaction. Drop the index before you repeat a run that failed. '
                   'CREATE UNIQUE INDEX CONCURRENTLY message_identity_new ON outbox.message (message_id, destination)';
    ELSIF to_regclass('outbox.message_identity_new') IS NOT NULL THEN
        DROP INDEX outbox.message_identity_new;
    END IF;
    CREATE UNIQUE INDEX message_identity_new ON outbox.message (message_id, destination);
END
$index$;
