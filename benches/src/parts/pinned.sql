-- Lets `n` messages go by for the part `pinned`, faster than the relay could send them. They are inserted and marked in one transaction,
-- so the relay never claims one, but they leave the same dead rows and index entries behind. Their payload is short to save disk.
-- n_groups is NULL for no groups, and 0 for a group for each message.
CREATE FUNCTION bench_go_by(n bigint, n_groups bigint) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = off
AS $$
DECLARE
    ids bigint[];
BEGIN
    WITH inserted AS (
        INSERT INTO outbox.message (destination, message_group, message_type, payload)
        SELECT 'bench', CASE n_groups WHEN 0 THEN gen_random_uuid()::text ELSE 'group-' || i % nullif(n_groups, 0) END,
               'bench.made.v1', '{}'
        FROM generate_series(1, n) AS i
        RETURNING id
    )
    SELECT array_agg(id) INTO ids FROM inserted;
    UPDATE outbox.message SET attempts = 1, dispatched_at = now(), broker_message_id = 'bench' WHERE id = ANY (ids);
END
$$;
