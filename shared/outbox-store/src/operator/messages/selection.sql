-- Which messages an operator's selection matches. Every query of list, redrive, discard and replay includes these lines.
--   $1 bigint[] ids, or NULL for any
--   $2 jsonb    the other filters, as criteria.rs writes them. Times are in microseconds since 1970, and both ends are included.
-- The server plans each query for its parameters, so a filter that isn't given costs nothing.
-- One destination is a range and no equality, for the reason that claim.sql gives.
-- begin selection
AND ($1::bigint[] IS NULL OR m.id = ANY ($1))
AND ($2::jsonb ->> 'message_id' IS NULL OR m.message_id = ($2 ->> 'message_id')::uuid)
AND ($2 ->> 'destination' IS NULL OR (m.destination >= $2 ->> 'destination' AND m.destination <= $2 ->> 'destination'))
AND ($2 ->> 'message_type' IS NULL OR m.message_type = $2 ->> 'message_type')
AND ($2 ->> 'message_group' IS NULL OR m.message_group = $2 ->> 'message_group')
AND ($2 ->> 'correlation_id' IS NULL OR m.correlation_id = $2 ->> 'correlation_id')
AND ($2 ->> 'code' IS NULL OR m.last_error_code = $2 ->> 'code')
AND ($2 ->> 'since' IS NULL OR m.created_at >= timestamptz 'epoch' + ($2 ->> 'since')::bigint * interval '1 microsecond')
AND ($2 ->> 'until' IS NULL OR m.created_at <= timestamptz 'epoch' + ($2 ->> 'until')::bigint * interval '1 microsecond')
AND ($2 ->> 'sent_since' IS NULL OR m.dispatched_at >= timestamptz 'epoch' + ($2 ->> 'sent_since')::bigint * interval '1 microsecond')
AND ($2 ->> 'sent_until' IS NULL OR m.dispatched_at <= timestamptz 'epoch' + ($2 ->> 'sent_until')::bigint * interval '1 microsecond')
AND ($2 ->> 'dead_after' IS NULL OR m.dead_at >= timestamptz 'epoch' + ($2 ->> 'dead_after')::bigint * interval '1 microsecond')
AND ($2 ->> 'dead_before' IS NULL OR m.dead_at <= timestamptz 'epoch' + ($2 ->> 'dead_before')::bigint * interval '1 microsecond')
AND ($2 ->> 'state' IS NULL OR $2 ->> 'state' = ANY (
    CASE
        WHEN m.dispatched_at IS NOT NULL THEN ARRAY['dispatched']
        WHEN m.dead_at IS NOT NULL THEN ARRAY['dead']
        WHEN m.locked_until > now() THEN ARRAY['claimed']
        WHEN m.available_at IS NULL OR m.available_at <= now() THEN ARRAY['pending', 'due']
        WHEN m.first_failed_at IS NOT NULL THEN ARRAY['pending', 'retrying']
        ELSE ARRAY['pending', 'scheduled']
    END
))
-- Only a search by payload has these lines, so that no other needs the privilege to read payloads.
-- begin payload
AND ($2 ->> 'payload_contains' IS NULL OR strpos(m.payload, $2 ->> 'payload_contains') > 0 OR CASE
    -- A producer can set the header by hand, so the payload may not be base64.
    WHEN m.headers ->> 'content_transfer_encoding' = 'base64' AND octet_length(m.payload) % 4 = 0 AND m.payload ~ '^[A-Za-z0-9+/]*={0,2}$'
    THEN position(convert_to($2 ->> 'payload_contains', 'UTF8') IN decode(m.payload, 'base64')) > 0
END)
-- end payload
-- end selection
