-- Which messages an operator's selection matches. Every query of list, redrive, discard and replay includes these lines.
--   $1 bigint[] ids as current_ids.sql returns them, or NULL for any
--   $2 jsonb    the other filters, as criteria.rs writes them. Times are in microseconds since 1970, and both ends are included.
-- The server plans each query for its parameters, so a filter that isn't given costs nothing.
-- One destination is a range and no equality, for the reason that claim.sql gives.
-- begin selection
AND ($1::bigint[] IS NULL OR m.id = ANY ($1))
AND ($2::jsonb ->> 'message_id' IS NULL OR m.message_id = ($2 ->> 'message_id')::uuid)
AND ($2 ->> 'destination' IS NULL OR (m.destination >= $2 ->> 'destination' AND m.destination <= $2 ->> 'destination'))
AND ($2 ->> 'except_destination' IS NULL OR m.destination <> $2 ->> 'except_destination')
AND ($2 ->> 'message_type' IS NULL OR CASE jsonb_typeof($2 -> 'message_type')
    WHEN 'array' THEN ($2 -> 'message_type') ? m.message_type
    ELSE m.message_type = $2 ->> 'message_type'
END)
-- An erased message has a digest in place of these two names.
AND ($2 ->> 'message_group' IS NULL OR m.message_group = $2 ->> 'message_group' OR $2 ->> 'with_erased' IS NOT NULL
    AND m.message_group = (SELECT 'erased:' || encode(sha256(convert_to($2 ->> 'message_group', 'UTF8')), 'hex')))
AND ($2 ->> 'correlation_id' IS NULL OR m.correlation_id = $2 ->> 'correlation_id' OR $2 ->> 'with_erased' IS NOT NULL
    AND m.correlation_id = (SELECT 'erased:' || encode(sha256(convert_to($2 ->> 'correlation_id', 'UTF8')), 'hex')))
AND ($2 ->> 'code' IS NULL OR m.last_error_code = $2 ->> 'code')
AND ($2 ->> 'except_code' IS NULL OR m.last_error_code IS DISTINCT FROM $2 ->> 'except_code')
AND ($2 ->> 'replay_id' IS NULL OR m.replay_id = ($2 ->> 'replay_id')::bigint)
AND ($2 ->> 'since' IS NULL OR m.created_at >= timestamptz 'epoch' + ($2 ->> 'since')::bigint * interval '1 microsecond')
AND ($2 ->> 'until' IS NULL OR m.created_at <= timestamptz 'epoch' + ($2 ->> 'until')::bigint * interval '1 microsecond')
AND ($2 ->> 'sent_since' IS NULL OR m.dispatched_at >= timestamptz 'epoch' + ($2 ->> 'sent_since')::bigint * interval '1 microsecond')
AND ($2 ->> 'sent_until' IS NULL OR m.dispatched_at <= timestamptz 'epoch' + ($2 ->> 'sent_until')::bigint * interval '1 microsecond')
AND ($2 ->> 'dead_after' IS NULL OR m.dead_at >= timestamptz 'epoch' + ($2 ->> 'dead_after')::bigint * interval '1 microsecond')
AND ($2 ->> 'dead_before' IS NULL OR m.dead_at <= timestamptz 'epoch' + ($2 ->> 'dead_before')::bigint * interval '1 microsecond')
AND ($2 ->> 'status' IS NULL OR $2 ->> 'status' = ANY (
    CASE
        WHEN m.dispatched_at IS NOT NULL THEN ARRAY['dispatched']
        WHEN m.dead_at IS NOT NULL THEN ARRAY['dead']
        WHEN m.locked_until > now() AND $2 ->> 'with_claimed' IS NOT NULL THEN ARRAY[$2 ->> 'status']
        WHEN m.locked_until > now() THEN ARRAY['claimed']
        WHEN m.available_at IS NULL OR m.available_at <= coalesce(timestamptz 'epoch' + ($2 ->> 'at')::bigint * interval '1 microsecond', now())
            THEN ARRAY['pending', 'due']
        WHEN m.first_failed_at IS NOT NULL THEN ARRAY['pending', 'retrying']
        ELSE ARRAY['pending', 'scheduled']
    END
))
-- A cutoff leaves out the messages that have arrived or died since. The sum keeps the planner from walking the primary key.
AND ($2 ->> 'last_id' IS NULL OR m.id + 0 <= ($2 ->> 'last_id')::bigint
    AND (m.dead_at IS NULL OR m.dead_at <= timestamptz 'epoch' + ($2 ->> 'at')::bigint * interval '1 microsecond'))
-- A confirmed change also leaves out the waiting messages that were written since its count. They may have been redriven, moved or
-- rescheduled into the selection, and a later failure hides that.
-- begin unchanged
AND ($2 ->> 'next_xid' IS NULL OR m.dead_at IS NOT NULL OR age(m.xmin) NOT BETWEEN 0 AND age(($2 ->> 'next_xid')::xid8::xid))
-- end unchanged
-- Only a search by payload has these lines, so that no other needs the privilege to read payloads.
-- begin payload
AND ($2 ->> 'payload_text' IS NULL OR CASE
    WHEN $2 ->> 'payload_pattern' IS NULL THEN strpos(m.payload, $2 ->> 'payload_text') > 0
    ELSE m.payload ~ ($2 ->> 'payload_pattern')
END OR CASE
    -- A producer can set the header by hand, so the payload may not be base64.
    WHEN m.headers ->> 'content_transfer_encoding' = 'base64' AND octet_length(m.payload) % 4 = 0 AND m.payload ~ '^[A-Za-z0-9+/]*={0,2}$'
    THEN position(convert_to($2 ->> 'payload_text', 'UTF8') IN decode(m.payload, 'base64')) > 0
END)
-- end payload
-- end selection
