-- outbox.wake_sent
-- Record that a delayed wake is on its way.
--   $1 bigint its key, from next_wake.sql
-- Returns nothing.
INSERT INTO outbox.wake (due_at)
VALUES (timestamptz 'epoch' + $1::bigint * interval '1 millisecond')
ON CONFLICT DO NOTHING
