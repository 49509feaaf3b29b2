-- outbox.claim_unordered
-- Do the work of claim.sql for destinations with unordered groups: lease due messages with or without a group, oldest first.
--   $1 to $10 as in claim.sql
-- Returns what claim.sql returns.
-- Uses message_fresh_idx, message_age_idx, message_pkey.
--
-- This file has only the lines that replace the variant marked in claim.sql. They never read a message that is scheduled for later, but
-- they pass those that are leased or wait for a retry. The result is a statement of its own, so that other destinations don't pay for it.
-- begin variant
  AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL)
  AND (m.available_at IS NULL OR m.available_at <= now())
  AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) BETWEEN allowed.since_from AND now()
ORDER BY coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
-- end variant
