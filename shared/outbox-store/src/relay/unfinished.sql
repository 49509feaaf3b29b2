-- outbox.unfinished
-- Tell whether there is any message that is neither dispatched nor dead, due or not, paused or not: what a relay asks that
-- found nothing the last time, as to plan due.sql takes longer than to carry out both.
-- Returns any_unfinished.
-- Uses message_fresh_idx and message_age_idx.
SELECT EXISTS (
           SELECT FROM outbox.message AS m
           WHERE m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
       ) OR EXISTS (
           SELECT FROM outbox.message AS m
           WHERE (m.message_group IS NOT NULL OR m.available_at IS NOT NULL)
             AND m.dispatched_at IS NULL AND m.dead_at IS NULL
       ) AS any_unfinished
