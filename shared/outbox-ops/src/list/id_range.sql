-- outbox.id_range
-- Find the range of ids that a list or a replay has to search.
--   $1 bigint  it wants messages that were enqueued since this time, in milliseconds since 1970; NULL for all
-- Returns after_id and last_id, which are 0 if there are no messages.
-- created_at does not rise with the id, so the search bisects by dispatched_at: if a relay dispatched a message before $1, every lower id
-- was drawn before $1 too. Imported rows have no claimed_by and prove nothing. The margin allows for a clock that was set back.
-- The probe compares with a plain bigint. Under row security, Postgres 19 would not use the index for a cast.
-- Uses message_pkey. Walks it on purpose, for twenty rows at each halving.
WITH RECURSIVE first AS MATERIALIZED (
    SELECT id FROM outbox.message ORDER BY id LIMIT 1
),
search (low, high) AS (
    SELECT first.id::numeric - 1, (SELECT id FROM outbox.message ORDER BY id DESC LIMIT 1)::numeric
    FROM first
    UNION ALL
    SELECT CASE WHEN probe.is_before THEN middle ELSE low END, CASE WHEN probe.is_before THEN high ELSE middle END
    FROM search
    CROSS JOIN LATERAL CAST(div(low + high, 2) AS bigint) AS middle
    CROSS JOIN LATERAL (
        SELECT bool_or(claimed_by IS NOT NULL
                       AND dispatched_at < timestamptz 'epoch' + $1::bigint * interval '1 millisecond' - interval '5 minutes') AS is_before
        FROM (SELECT m.claimed_by, m.dispatched_at FROM outbox.message AS m WHERE m.id > middle ORDER BY m.id LIMIT 20) AS next
    ) AS probe
    WHERE high - low > 1000 AND $1 IS NOT NULL
)
SELECT coalesce(max(low), 0)::bigint AS after_id,
       coalesce(max(high), 0)::bigint AS last_id
FROM search
