-- outbox.keep_inbox_from_producers
-- Take the inbox from outbox_producer, in an outbox that is new: no login depends on it yet.
-- The comment outlasts a dump without grants, and lacking.sql reads its last sentence.
-- Returns nothing.
DO $keep$
BEGIN
    REVOKE INSERT ON outbox.inbox FROM outbox_producer;
    REVOKE EXECUTE ON FUNCTION outbox.receive FROM outbox_producer;
    EXECUTE format('COMMENT ON FUNCTION %s IS %L', 'outbox.receive',
                   obj_description('outbox.receive'::regproc, 'pg_proc') || ' Not for producers.');
END
$keep$
