-- Views for people.

CREATE OR REPLACE VIEW outbox.message_status AS
SELECT
    id,
    message_id,
    destination,
    message_type,
    message_group,
    CASE
        WHEN dispatched_at IS NOT NULL THEN 'dispatched'
        WHEN dead_at IS NOT NULL THEN 'dead'
        WHEN locked_until > now() THEN 'claimed'
        ELSE 'pending'
    END AS status,
    attempts,
    created_at,
    available_at,
    locked_until,
    claimed_by,
    dispatched_at,
    dead_at,
    dead_reason,
    last_error_code,
    last_error,
    correlation_id,
    enqueued_as
FROM outbox.message;
COMMENT ON VIEW outbox.message_status IS 'Where each message is: pending, claimed, dispatched or dead.';

CREATE OR REPLACE VIEW outbox.dead_letter AS
SELECT id, message_id, destination, message_type, message_group, attempts, created_at, first_failed_at, dead_at, dead_reason,
       last_error_code, last_error, correlation_id, traceparent, headers, content_type, payload, holds_group, enqueued_as,
       octet_length(payload) AS payload_bytes
FROM outbox.message
WHERE dead_at IS NOT NULL;
COMMENT ON VIEW outbox.dead_letter IS 'Dead messages with all their context, waiting for a person; those with holds_group keep the rest of their group waiting.';

CREATE OR REPLACE VIEW outbox.backlog AS
SELECT
    destination,
    count(*) FILTER (WHERE class = 'due') AS due,
    count(*) FILTER (WHERE class = 'retrying') AS retrying,
    count(*) FILTER (WHERE class = 'scheduled') AS scheduled,
    count(*) FILTER (WHERE class = 'claimed') AS claimed,
    count(*) FILTER (WHERE class = 'dead') AS dead,
    coalesce(extract(epoch FROM now() - min(due_since) FILTER (WHERE due_since <= now())), 0)::double precision
        AS oldest_due_seconds,
    EXISTS (
        SELECT FROM outbox.destination AS state
        WHERE state.name IN (kept.destination, '*')
          AND state.paused_at IS NOT NULL
    ) AS paused,
    EXISTS (
        SELECT FROM outbox.destination AS state
        WHERE state.name = kept.destination
          AND state.breaker_opened_at IS NOT NULL
    ) AS breaker_open,
    count(*) FILTER (WHERE class = 'held group') AS held_groups,
    count(*) FILTER (WHERE class = 'held') AS held
FROM (
    SELECT destination, CASE WHEN locked_until > now() THEN 'claimed' ELSE 'due' END AS class, created_at AS due_since
    FROM outbox.message
    WHERE message_group IS NULL AND available_at IS NULL AND dispatched_at IS NULL AND dead_at IS NULL
    UNION ALL
    SELECT destination,
           CASE
               WHEN locked_until > now() THEN 'claimed'
               WHEN available_at IS NULL OR available_at <= now() THEN 'due'
               WHEN first_failed_at IS NOT NULL THEN 'retrying'
               ELSE 'scheduled'
           END AS class,
           coalesce(first_failed_at, greatest(created_at, available_at)) AS due_since
    FROM outbox.message
    WHERE (message_group IS NOT NULL OR available_at IS NOT NULL) AND dispatched_at IS NULL AND dead_at IS NULL
    UNION ALL
    SELECT destination, 'dead' AS class, NULL AS due_since
    FROM outbox.message
    WHERE dead_at IS NOT NULL
    UNION ALL
    SELECT DISTINCT ON (destination, message_group) destination, 'held group' AS class, NULL::timestamptz AS due_since
    FROM outbox.message
    WHERE holds_group
    UNION ALL
    -- A group can have several dead messages. A count for each group would be costed so high that Postgres compiles the query.
    SELECT m.destination, 'held' AS class, NULL AS due_since
    FROM (SELECT destination, message_group, min(id) AS first_id FROM outbox.message WHERE holds_group GROUP BY 1, 2) AS holding
    JOIN outbox.message AS m ON m.destination = holding.destination AND m.message_group = holding.message_group AND m.id > holding.first_id
    WHERE m.dispatched_at IS NULL AND m.dead_at IS NULL
) AS kept
GROUP BY destination;
COMMENT ON VIEW outbox.backlog IS 'Per destination: messages due, waiting for a retry, scheduled, claimed and dead, for how many seconds the oldest has been due, whether it is paused or its breaker is open, the groups held by a dead message and the messages behind those.';
