-- Fills an outbox with messages in every state. A payload is the message's name, such as "v2 held 1".
-- The destination 'orders' gets each message once for each of two types. 'emails' is healthy.
INSERT INTO outbox.message (destination, message_type, message_group, payload, created_at)
SELECT 'orders', 'order.placed.' || version, version || '-' || message_group, version || ' ' || name, '2026-11-30T03:00Z'
FROM (VALUES
    (1, 'sent', 'busy'), (2, 'due 1', 'busy'), (3, 'due 2', 'busy'),
    (4, 'claimed', 'claimed'), (5, 'behind the claim', 'claimed'),
    (6, 'retrying', 'retrying'), (7, 'behind the retry', 'retrying'),
    (8, 'scheduled', 'scheduled'), (9, 'behind the scheduled one', 'scheduled'),
    (10, 'dead', 'dead'),
    (11, 'dead and holding', 'held'), (12, 'held 1', 'held'), (13, 'held 2', 'held'),
    (14, 'new', 'busy')
) AS kind (n, name, message_group), unnest(ARRAY['v1', 'v2']) AS version
ORDER BY n, version;

INSERT INTO outbox.message (destination, message_type, message_group, payload, created_at)
VALUES ('emails', 'order.placed.v2', 'emails', 'emails due 1', '2026-11-30T03:00Z'),
       ('emails', 'order.placed.v2', 'emails', 'emails due 2', '2026-11-30T03:00Z'),
       ('emails', 'order.placed.v2', 'reminders', 'emails scheduled', '2026-11-30T03:00Z');

UPDATE outbox.message SET created_at = '2026-11-30T09:00Z' WHERE payload LIKE 'v_ new';
UPDATE outbox.message SET dispatched_at = '2026-11-30T03:01Z', attempts = 1, claimed_by = 'relay' WHERE payload LIKE 'v_ sent';
UPDATE outbox.message SET available_at = now() + interval '7 days' WHERE payload LIKE '% scheduled';

UPDATE outbox.message
SET locked_until = now() + interval '1 hour', claim_token = gen_random_uuid(), attempts = 1, claimed_by = 'relay'
WHERE payload LIKE 'v_ claimed';

UPDATE outbox.message
SET available_at = now() + interval '1 hour', first_failed_at = now(), first_due_at = created_at, last_error_code = 'InternalError',
    claimed_by = 'relay'
WHERE payload LIKE 'v_ retrying';

UPDATE outbox.message
SET dead_at = '2026-11-30T04:00Z', dead_reason = 'refused', last_error_code = 'InvalidParameterValue', attempts = 1, claimed_by = 'relay',
    holds_group = payload LIKE '% holding'
WHERE payload LIKE 'v_ dead%';
