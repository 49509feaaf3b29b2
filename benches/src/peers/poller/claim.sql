UPDATE polled
SET state = 'claimed', attempts = attempts + 1, leased_until = now() + interval '2 minutes'
WHERE id = ANY (ARRAY(
    SELECT id FROM polled
    WHERE state <> 'sent' AND (leased_until IS NULL OR leased_until < now())
    ORDER BY id
    LIMIT 500
    FOR UPDATE SKIP LOCKED
))
RETURNING id, message_id, payload
