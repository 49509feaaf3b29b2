-- What the trials of damage.rs do to their outbox.

-- Enqueues messages of every kind. They are spread over three groups with that prefix.
CREATE PROCEDURE fault.enqueue(prefix text)
LANGUAGE sql
AS $$
    SELECT outbox.enqueue('orders', kind, random()::text,
                          message_group => CASE kind WHEN 'grouped' THEN prefix || floor(random() * 3) END,
                          available_at => CASE WHEN kind IN ('scheduled', 'moved') THEN now() + interval '1 second' END)
    FROM generate_series(1, 2 + floor(random() * 4)::integer), unnest('{scheduled,moved,grouped,grouped,fresh}'::text[]) AS kind;
    -- A bookmark leaves the last id unread. That must not cover the messages that are rescheduled.
    SELECT outbox.enqueue('orders', 'fresh', '1');
$$;

-- Moves waiting messages to a time before the bookmark's bounds, so that only a note covers them.
CREATE PROCEDURE fault.reschedule(kind text, earlier_by interval)
LANGUAGE sql
AS $$
    UPDATE outbox.message SET available_at = now() - earlier_by
    WHERE message_type = kind AND dispatched_at IS NULL AND id < (SELECT next_id FROM outbox.relay_bookmark)
$$;

-- Under an open snapshot, these index entries stay.
CREATE PROCEDURE fault.slow_scans_down()
LANGUAGE sql
AS $$
    INSERT INTO outbox.message (destination, message_type, payload, message_group)
    SELECT 'orders', 'ballast', '1', CASE WHEN i % 2 = 0 THEN 'ballast' END FROM generate_series(1, 12000) AS i;
    DELETE FROM outbox.message;
$$;

-- While a session holds this advisory lock, no relay moves or drops the bookmark.
CREATE FUNCTION fault.bookmark_lock() RETURNS bigint
RETURN hashtextextended('bookmark', 'outbox.relay_bookmark'::regclass::oid::bigint);

CREATE PROCEDURE fault.damage(kind text)
LANGUAGE plpgsql
AS $$
DECLARE
    mark  outbox.relay_bookmark;
    step  CONSTANT integer := 1 + floor(random() * 30);
    field CONSTANT text := ('{fresh_from,scheduled_from,since_from,groups,unlisted_from}'::text[])[1 + floor(random() * 5)];
    junk  CONSTANT jsonb := '["junk", [1], {"g0": "junk"}, true, 1e30, null]'::jsonb -> floor(random() * 6)::integer;
BEGIN
    SELECT * INTO STRICT mark FROM outbox.relay_bookmark;
    CASE kind
        WHEN 'bounds_raised' THEN
            SELECT jsonb_object_agg(b.destination, jsonb_build_object(
                       'fresh_from', b.fresh_from + step,
                       'scheduled_from', b.scheduled_from + step * interval '1 hour',
                       'since_from', b.since_from + step * interval '1 hour',
                       'groups', (SELECT jsonb_object_agg(key, value::bigint + step) FROM jsonb_each(b.groups))))
            INTO mark.bounds
            FROM outbox.unpack_bounds(mark.bounds) AS b;
        WHEN 'bounds_emptied' THEN mark.bounds := '{}';
        WHEN 'bounds_junk' THEN mark.bounds := junk;
        WHEN 'one_bound_junk' THEN mark.bounds := jsonb_set(mark.bounds, ARRAY['orders', field], junk);
        WHEN 'next_id_ahead' THEN mark.next_id := mark.next_id + 50 + step ^ 4;
        WHEN 'transactions_forgotten' THEN mark.open_transactions := '{}';
        WHEN 'notes_deleted' THEN DELETE FROM outbox.late_message;
        WHEN 'notes_truncated' THEN TRUNCATE outbox.late_message;
        WHEN 'late_below_changed' THEN
            PERFORM setval('outbox.late_below', (ARRAY[0, mark.late_below - step, mark.late_below + step * 1000])[1 + step % 3]);
        WHEN 'late_below_lowered_briefly' THEN
            PERFORM setval('outbox.late_below', 1);
            CALL fault.reschedule('scheduled', '2 hours');
            PERFORM setval('outbox.late_below', mark.late_below);
    END CASE;

    -- Queries ignore a row that was edited, so make it look like the result of a move. Only later notes count then.
    UPDATE outbox.relay_bookmark
    SET moved_by = pg_current_xact_id(), bounds = mark.bounds, next_id = mark.next_id, open_transactions = mark.open_transactions;
    COMMIT;
    UPDATE outbox.late_message SET written_by = pg_current_xact_id();
END
$$;

-- The waiting messages that lie before the place where a claim starts. Junk hides none, because it makes the claim fail.
CREATE FUNCTION fault.hidden() RETURNS text[]
LANGUAGE plpgsql
AS $$
BEGIN
    RETURN ARRAY(
        SELECT m.message_id::text
        FROM outbox.message AS m
        LEFT JOIN outbox.bounds(NULL) AS b ON b.destination = m.destination
        WHERE m.dispatched_at IS NULL
          AND CASE
                  WHEN m.message_group IS NOT NULL THEN m.id >= least((b.groups ->> m.message_group)::bigint, b.unlisted_from)
                  WHEN m.available_at IS NOT NULL THEN m.available_at >= b.scheduled_from
                  ELSE m.id >= b.fresh_from
              END IS NOT TRUE
    );
EXCEPTION WHEN data_exception THEN
    RETURN '{}';
END
$$;
