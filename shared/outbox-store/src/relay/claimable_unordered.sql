-- outbox.claimable_unordered
-- Do the work of claimable.sql for destinations with unordered groups. Several relays can share such a group, so all of it counts.
--   $1 text[]  destinations
--   $2 bigint  most messages to count
-- Returns n_messages.
-- Uses message_fresh_idx and message_age_idx.
--
-- This file has only the lines that replace the variant marked in claimable.sql.
-- begin variant
         WHERE m.destination = allowed.destination
           AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) BETWEEN allowed.since_from AND now()
           AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
           AND (m.available_at IS NULL OR m.available_at <= now())
         ORDER BY coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)))
    ) AS due
    WHERE due.locked_until IS NULL OR due.locked_until <= now()
-- end variant
