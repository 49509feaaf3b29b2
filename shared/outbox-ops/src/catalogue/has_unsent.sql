-- outbox.has_unsent
-- Find out whether any message is not dispatched, also a dead one. It calls no function, because the outbox may have an old version.
-- Returns has_unsent.
-- Uses message_fresh_idx, message_age_idx and message_dead_idx, and reads at most one message from each.
SELECT EXISTS (
           SELECT FROM outbox.message
           WHERE message_group IS NULL AND available_at IS NULL AND dispatched_at IS NULL AND dead_at IS NULL
       )
       OR EXISTS (
           SELECT FROM outbox.message
           WHERE (message_group IS NOT NULL OR available_at IS NOT NULL) AND dispatched_at IS NULL AND dead_at IS NULL
       )
       OR EXISTS (SELECT FROM outbox.message WHERE dead_at IS NOT NULL) AS has_unsent
