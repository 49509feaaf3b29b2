-- outbox.unfinished
-- Tell whether there is any message that is neither dispatched nor dead, due or not, paused or not: what a relay asks that
-- found nothing the last time, as to plan due.sql takes longer than to carry out both.
-- Returns any_unfinished.
-- Uses message_fresh_idx and message_age_idx.
SELECT EXISTS (
    SELECT
    FROM outbox.bounds(NULL) AS b
    WHERE (SELECT m.id
           FROM outbox.message AS m
           WHERE b.fresh_from IS NOT NULL
             AND (m.destination, m.id) >= (b.destination, b.fresh_from) AND m.destination <= b.destination
             AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
           ORDER BY m.destination, m.id
           LIMIT 1) IS NOT NULL
       OR (SELECT m.id
           FROM outbox.message AS m
           WHERE m.destination = b.destination AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) >= b.since_from
             AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
           ORDER BY coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
           LIMIT 1) IS NOT NULL
) AS any_unfinished
