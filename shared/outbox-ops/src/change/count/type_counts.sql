-- The ten largest types of a count, and the rest. dead_summary.sql and pending_summary.sql include these lines after their
-- query `counted`, which has message_type and n_messages. So the messages are read once, and the types add up to the count.
-- Gives one row with one column, which count.rs reads.
-- begin type_counts
by_type AS MATERIALIZED (
    SELECT message_type, sum(n_messages)::bigint AS n_messages
    FROM counted
    WHERE n_messages > 0
    GROUP BY message_type
),
type_counts AS MATERIALIZED (
    SELECT jsonb_build_object(
        'largest', coalesce(jsonb_agg(largest ORDER BY messages DESC, message_type COLLATE "C"), '[]'),
        'other_types', (SELECT count(*) FROM by_type) - count(*),
        'other_messages', coalesce((SELECT sum(n_messages) FROM by_type) - sum(messages), 0)
    ) AS types
    FROM (
        SELECT message_type, n_messages AS messages FROM by_type ORDER BY n_messages DESC, message_type COLLATE "C" LIMIT 10
    ) AS largest
)
-- end type_counts
