-- outbox.slow_claim
-- Find out whether another relay is waiting for a slow target: its claim is over half a second old, and not marked yet.
--   $1 bigint lease, in milliseconds
-- Returns has_slow_claim. A claim older than ten seconds doesn't count, because its relay may have died.
-- Uses message_fresh_idx and message_age_idx, and reads only the first hundred messages of each.
SELECT EXISTS (
    SELECT FROM (
        (SELECT m.locked_until
         FROM outbox.message AS m
         WHERE m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.destination, m.id
         LIMIT 100)
        UNION ALL
        (SELECT m.locked_until
         FROM outbox.message AS m
         WHERE (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.destination, coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
         LIMIT 100)
    ) AS first
    WHERE first.locked_until > now()
      AND first.locked_until - $1::bigint::float8 * interval '1 millisecond'
          BETWEEN now() - interval '10 seconds' AND now() - interval '500 milliseconds'
) AS has_slow_claim
