-- outbox.destination_status
-- Count each destination's due, retrying, scheduled, claimed, dead and held messages, and find how long the oldest has been due. The counts
-- stop at a limit, because a status must be quick however long the backlog is.
--   $1 bigint  how many rows of each kind of index to look at in all, shared among the destinations
-- Returns the columns of the view outbox.backlog, and:
--   is_bounded              counting stopped at the limit for some kind
--   age_is_bounded          an uncounted message may be older
--   oldest_waiting_seconds  the time since the oldest unfinished message was enqueued
--   held_group              one of the held groups
--   dead_codes              an array of code, messages, oldest_dead_seconds and first_id
--   is_unknown              messages are due, but no relay has the destination in its settings. Each run records the due destinations
--                           that it lacks. Only each function's or machine's latest run since the oldest message became due counts.
--   is_unrecorded           relays have recorded their destinations in the last seven days, but not this one
--   failures                for each error code among the counted unfinished messages, the first id that has it
-- Uses run_latest_idx, message_fresh_idx, message_scheduled_idx, message_age_idx, message_dead_idx,
-- message_held_idx and message_group_idx.
WITH RECURSIVE with_dead (destination) AS (
    SELECT '' COLLATE "C"
    UNION ALL
    SELECT (SELECT m.destination
            FROM outbox.message AS m
            WHERE m.destination > with_dead.destination AND m.dead_at IS NOT NULL
            ORDER BY m.destination, m.id
            LIMIT 1)
    FROM with_dead
    WHERE with_dead.destination IS NOT NULL
),
bounded AS MATERIALIZED (
    SELECT *
    -- begin bounds NULL
    FROM outbox.bounds(NULL)
    -- end bounds
    AS bounds
),
named AS MATERIALIZED (
    SELECT destination COLLATE "C" AS destination, fresh_from, scheduled_from, since_from, groups, unlisted_from FROM bounded
    UNION ALL
    SELECT destination, NULL, NULL, NULL, '{}', NULL
    FROM with_dead
    WHERE destination <> '' AND destination NOT IN (SELECT destination FROM bounded)
),
share AS MATERIALIZED (
    SELECT greatest($1::bigint / greatest(count(destination), 1), 1000) AS n_rows,
           -- Counting the messages of a held group takes a scan of its own, so the destinations share 10,000 scans.
           CASE WHEN EXISTS (SELECT FROM outbox.message WHERE holds_group ORDER BY destination, message_group OFFSET 10000)
               THEN least(10000 / greatest(count(destination), 1) + 1, 200)
               ELSE 200
           END AS n_held_groups
    FROM named
),
recent_run AS MATERIALIZED (
    SELECT split_part(r.run_by, '/', 1) AS relay, r.ended_at, r.report -> 'unknown_destinations' AS unknown_destinations
    FROM (SELECT * FROM outbox.run WHERE function = 'relay' AND error_code IS NULL ORDER BY ended_at DESC LIMIT 100) AS r
    -- A run counts until ten minutes after the next one is expected.
    WHERE (r.ended_at > now() - interval '10 minutes'
           OR r.report -> 'interval_seconds' > to_jsonb(extract(epoch FROM now() - interval '10 minutes' - r.ended_at)))
      -- A run of an earlier version says nothing.
      AND r.report -> 'unknown_destinations' IS NOT NULL
      AND r.report ->> 'oldest_due_seconds' IS NOT NULL
)
SELECT named.destination,
       least(waiting.due, share.n_rows) AS due,
       least(waiting.retrying, share.n_rows) AS retrying,
       least(waiting.scheduled, share.n_rows) AS scheduled,
       least(waiting.claimed, share.n_rows) AS claimed,
       least(ended.dead, share.n_rows) AS dead,
       coalesce(extract(epoch FROM now() - waiting.due_since), 0)::double precision AS oldest_due_seconds,
       EXISTS (
           SELECT FROM outbox.destination AS state
           WHERE state.name IN (named.destination, '*')
             AND state.paused_at IS NOT NULL
       ) AS paused,
       EXISTS (
           SELECT FROM outbox.destination AS state
           WHERE state.name = named.destination
             AND state.breaker_opened_at IS NOT NULL
       ) AS breaker_open,
       (SELECT count(*)
        FROM (
            SELECT FROM outbox.message AS m
            WHERE m.holds_group
              AND m.destination >= named.destination AND m.destination <= named.destination
            LIMIT 1000
        ) AS holding) AS held_groups,
       held.n_messages AS held,
       greatest(waiting.n_fresh, waiting.n_other, ended.dead) > share.n_rows OR held.is_bounded AS is_bounded,
       coalesce(extract(epoch FROM now() - least(waiting.waiting_since, waiting.due_since)), 0)::double precision AS oldest_waiting_seconds,
       (SELECT m.message_group
        FROM outbox.message AS m
        WHERE m.holds_group
          AND m.destination >= named.destination AND m.destination <= named.destination
        ORDER BY m.destination, m.message_group
        LIMIT 1) AS held_group,
       ended.codes AS dead_codes,
       -- Ids don't show age, so an uncounted message may be older.
       waiting.n_fresh > share.n_rows AS age_is_bounded,
       waiting.due_since IS NOT NULL AND coalesce((
           SELECT bool_and(latest.lacks_it)
           FROM (
               SELECT DISTINCT ON (run.relay) run.unknown_destinations ? named.destination AS lacks_it
               FROM recent_run AS run
               WHERE run.ended_at >= waiting.due_since
               ORDER BY run.relay, run.ended_at DESC
           ) AS latest
       ), false) AS is_unknown,
       EXISTS (SELECT FROM outbox.destination AS state WHERE state.target_seen_at > now() - interval '7 days')
           AND NOT EXISTS (
               SELECT FROM outbox.destination AS state
               WHERE state.name = named.destination AND state.target_seen_at > now() - interval '7 days'
           ) AS is_unrecorded,
       coalesce(waiting.failures, '{}') AS failures
FROM named
CROSS JOIN share
CROSS JOIN LATERAL (
    SELECT count(*) FILTER (WHERE class = 'due') AS due,
           count(*) FILTER (WHERE class = 'retrying') AS retrying,
           count(*) FILTER (WHERE class = 'scheduled') AS scheduled,
           count(*) FILTER (WHERE class = 'claimed') AS claimed,
           count(*) FILTER (WHERE is_fresh) AS n_fresh,
           count(*) FILTER (WHERE NOT is_fresh) AS n_other,
           -- The oldest need not be among those counted.
           least(min(since) FILTER (WHERE since <= now()), (
               SELECT coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
               FROM outbox.message AS m
               WHERE m.destination = named.destination
                 AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) BETWEEN named.since_from AND now()
                 AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
               ORDER BY 1
               LIMIT 1
           )) AS due_since,
           min(created_at) AS waiting_since,
           -- Of equal keys, the last one stays.
           jsonb_object_agg(error_code, id ORDER BY id DESC) FILTER (WHERE error_code IS NOT NULL) AS failures
    FROM (
        (SELECT true AS is_fresh,
                CASE WHEN m.locked_until > now() THEN 'claimed' ELSE 'due' END AS class,
                m.created_at AS since,
                m.created_at,
                m.id,
                NULL AS error_code -- A failure sets available_at.
         FROM outbox.message AS m
         WHERE named.fresh_from IS NOT NULL
           AND (m.destination, m.id) >= (named.destination, named.fresh_from) AND m.destination <= named.destination
           AND m.message_group IS NULL AND m.available_at IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
         ORDER BY m.destination, m.id
         LIMIT share.n_rows + 1)
        UNION ALL
        SELECT false,
               CASE
                   WHEN other.locked_until > now() THEN 'claimed'
                   WHEN other.available_at IS NULL OR other.available_at <= now() THEN 'due'
                   WHEN other.first_failed_at IS NOT NULL THEN 'retrying'
                   ELSE 'scheduled'
               END,
               coalesce(other.first_failed_at, greatest(other.created_at, other.available_at)),
               other.created_at,
               other.id,
               CASE WHEN other.first_failed_at IS NOT NULL THEN other.last_error_code END
        FROM (
            -- Without a bookmark, or with too many groups to list, the oldest messages of groups are counted.
            SELECT created_at, available_at, first_failed_at, locked_until, id, last_error_code
            FROM (
                SELECT m.message_group, m.created_at, m.available_at, m.first_failed_at, m.locked_until, m.id, m.last_error_code
                FROM outbox.message AS m
                WHERE named.unlisted_from IS NOT NULL
                  AND m.destination = named.destination
                  AND coalesce(m.first_failed_at, greatest(m.created_at, m.available_at)) >= named.since_from
                  AND (m.message_group IS NOT NULL OR m.available_at IS NOT NULL) AND m.dispatched_at IS NULL AND m.dead_at IS NULL
                ORDER BY coalesce(m.first_failed_at, greatest(m.created_at, m.available_at))
                LIMIT share.n_rows + 1
            ) AS oldest
            WHERE message_group IS NOT NULL
            UNION ALL
            -- Otherwise each group is counted by itself. A scan by age would visit all that was sent since the oldest got stuck.
            (SELECT m.*
             FROM jsonb_each_text(named.groups) AS listed
             CROSS JOIN LATERAL (
                 SELECT m.created_at, m.available_at, m.first_failed_at, m.locked_until, m.id, m.last_error_code
                 FROM outbox.message AS m
                 WHERE m.destination = named.destination
                   AND (m.message_group, m.id) >= (listed.key, listed.value::bigint) AND m.message_group <= listed.key
                   AND m.dispatched_at IS NULL AND (m.dead_at IS NULL OR m.holds_group) AND m.dead_reason IS NULL
                 ORDER BY m.message_group, m.id
                 LIMIT share.n_rows + 1
             ) AS m
             WHERE named.unlisted_from IS NULL
             LIMIT share.n_rows + 1)
            UNION ALL
            (SELECT m.created_at, m.available_at, m.first_failed_at, m.locked_until, m.id, m.last_error_code
             FROM outbox.message AS m
             WHERE m.destination = named.destination AND m.available_at >= named.scheduled_from
               AND m.message_group IS NULL AND m.dispatched_at IS NULL AND m.dead_at IS NULL
             ORDER BY m.available_at, m.id
             LIMIT share.n_rows + 1)
        ) AS other
    ) AS unfinished
) AS waiting
CROSS JOIN LATERAL (
    SELECT coalesce(sum(of_code.n_messages), 0)::bigint AS dead,
           coalesce(jsonb_agg(jsonb_build_object(
               'code', of_code.code, 'messages', of_code.n_messages, 'oldest_dead_seconds', of_code.oldest_seconds,
               'first_id', of_code.first_id
           ) ORDER BY of_code.code), '[]') AS codes
    FROM (
        SELECT dead.last_error_code AS code,
               count(*) AS n_messages,
               min(dead.id) AS first_id,
               extract(epoch FROM now() - min(dead.dead_at))::double precision AS oldest_seconds
        FROM (
            SELECT m.id, m.last_error_code, m.dead_at
            FROM outbox.message AS m
            WHERE m.destination >= named.destination AND m.destination <= named.destination
              AND m.dead_at IS NOT NULL
            ORDER BY m.destination, m.id
            LIMIT share.n_rows + 1
        ) AS dead
        GROUP BY dead.last_error_code
    ) AS of_code
) AS ended
-- The comparison of rows starts the scan at the head, and the upper bound ends it with the group.
CROSS JOIN LATERAL (
    SELECT coalesce(sum(behind.n_messages), 0)::bigint AS n_messages,
           count(*) = share.n_held_groups OR coalesce(bool_or(behind.n_messages = 5000), false) AS is_bounded
    FROM (
        SELECT m.destination, m.message_group, m.id
        FROM outbox.message AS m
        WHERE m.holds_group
          AND m.destination >= named.destination AND m.destination <= named.destination
        ORDER BY m.destination, m.message_group
        LIMIT share.n_held_groups
    ) AS head
    CROSS JOIN LATERAL (
        SELECT count(*) AS n_messages
        FROM (
            SELECT
            FROM outbox.message AS m
            WHERE m.destination = head.destination
              AND (m.message_group, m.id) > (head.message_group, head.id) AND m.message_group <= head.message_group
              AND m.dispatched_at IS NULL
              -- This means dead_at IS NULL, in a form that only message_group_idx can serve.
              AND (m.dead_at IS NULL OR m.holds_group) AND m.dead_reason IS NULL
            ORDER BY m.message_group, m.id
            LIMIT 5000
        ) AS next
    ) AS behind
) AS held
WHERE waiting.n_fresh + waiting.n_other + ended.dead > 0
ORDER BY named.destination
