-- Adds $1 messages of each kind to the table, in turns. Only five rows fit a page, so no two of one kind share a page.
-- Each group has four reminders, or one dead message.
INSERT INTO outbox.message (destination, message_type, payload, created_at, message_group, available_at, first_failed_at, dispatched_at,
                            dead_at, dead_reason, last_error_code, holds_group)
SELECT destination, 't', '{}', now() - interval '3 days',
       CASE WHEN has_group THEN md5(now()::text || CASE WHEN state = 'dead' THEN i ELSE i / 4 END) END,
       CASE WHEN state IN ('scheduled', 'retrying') THEN now() + interval '1 day' + i * interval '1 second' END,
       CASE WHEN state = 'retrying' THEN now() - interval '1 day' END,
       CASE WHEN state = 'sent' THEN now() - interval '3 days' END,
       CASE WHEN state = 'dead' THEN now() END,
       CASE WHEN state = 'dead' THEN 'refused' END,
       CASE WHEN state IN ('dead', 'retrying') THEN 'timeout' END,
       state = 'dead' AND has_group
FROM generate_series(1, $1::integer) AS i
CROSS JOIN (VALUES
    ('orders', 'sent', false),
    ('orders', 'scheduled', false),
    ('orders', 'dead', false),
    ('reminders', 'scheduled', true),
    ('unserved', 'due', false),
    ('held', 'dead', true),
    ('failing', 'retrying', false)
) AS kind (destination, state, has_group)
ORDER BY i, destination, state
