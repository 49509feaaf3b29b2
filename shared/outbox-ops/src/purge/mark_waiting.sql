-- outbox.mark_waiting
-- Add waiting_since to the purge's record if that names an archive, and has no such mark yet.
-- Returns nothing.
SELECT
FROM outbox.identity_history AS h
CROSS JOIN LATERAL (
    SELECT outbox.record_purge(h.purge || jsonb_build_object('waiting_since', now()))
    WHERE h.purge ->> 'archive' IS NOT NULL AND h.purge ->> 'waiting_since' IS NULL
) AS marked
