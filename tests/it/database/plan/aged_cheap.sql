-- Adds messages to aged.sql that status can count without many reads from disk.

-- Only the last held group has a message waiting.
INSERT INTO outbox.message (destination, message_type, payload, message_group)
SELECT 'held', 't', '{}', max(message_group) FROM outbox.message WHERE destination = 'held';

-- A long group whose second message is dead.
INSERT INTO outbox.message (destination, message_type, payload, message_group, available_at, dead_at, dead_reason, holds_group)
SELECT 'reminders', 't', '{}', 'long', now() + interval '1 day', CASE i WHEN 2 THEN now() END, CASE i WHEN 2 THEN 'refused' END, i = 2
FROM generate_series(1, 1000) AS i;

-- Live traffic.
INSERT INTO outbox.message (destination, message_type, payload, message_group)
SELECT 'with-burst', 't', '{}', CASE WHEN i % 2 = 0 THEN 'g' || i % 20 END FROM generate_series(1, 2000) AS i;

-- These lie side by side.
SET CONSTRAINTS ALL IMMEDIATE;
ALTER TABLE outbox.message RESET (fillfactor);

INSERT INTO outbox.message (destination, message_type, payload, dead_at, dead_reason, last_error_code)
SELECT 'with-expired', 't', '{}', now(), 'refused', 'expired' FROM generate_series(1, 2500);

INSERT INTO outbox.message (destination, message_type, payload, message_group, created_at)
SELECT 'with-overdue', 't', '{}', 'g' || i % 50, now() - interval '1 hour' FROM generate_series(1, 5000) AS i;
