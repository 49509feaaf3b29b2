-- Keeps the list of open transactions in the bookmark of bookmark.sql. Each entry has:
--
--   from_id   the lowest id that the transaction can have written without a row in outbox.late_message
--   since     when it was first listed
--   n_notes   how many such rows were made on its behalf

CREATE OR REPLACE FUNCTION outbox.list_open_transactions(stored outbox.relay_bookmark, snapshot pg_snapshot, own_xid xid8) RETURNS jsonb
LANGUAGE plpgsql STABLE
AS $function$
DECLARE
    -- A transaction that the stored bookmark does not list began after it.
    new_entry CONSTANT jsonb := jsonb_build_object('from_id', stored.late_below, 'since', now(), 'n_notes', 0);
BEGIN
    RETURN coalesce((
        SELECT jsonb_object_agg(t.xid, coalesce(stored.open_transactions -> t.xid, new_entry))
        FROM (
            -- A snapshot lists the open transactions only below its xmax.
            SELECT pg_snapshot_xip(snapshot)::text
            UNION ALL
            SELECT generate_series(pg_snapshot_xmax(snapshot)::text::bigint, own_xid::text::bigint - 1)::text
        ) AS t (xid)
    ), '{}');
END
$function$;
COMMENT ON FUNCTION outbox.list_open_transactions IS 'Part of outbox.move_bookmark: the transactions with a lower id than own_xid that are open in the snapshot.';

-- When a transaction ends, the ids from its from_id on are read again. After an hour that would be millions, so this raises from_id.
--
-- An open transaction can have written an id only if no row with it is visible, or if the visible row has an xmax. Those ids get a
-- note in its name. If it writes any other id later, the trigger notes that, because next_id is not above late_below.
CREATE OR REPLACE FUNCTION outbox.narrow_long_transaction(open_transactions jsonb, next_id bigint) RETURNS jsonb
LANGUAGE plpgsql
AS $function$
DECLARE
    long_after CONSTANT interval := '5 seconds';
    margin     CONSTANT numeric := 5000;
    most_ids   CONSTANT numeric := 100000;
    most_notes CONSTANT integer := 20000;
    long       record;
    to_id      bigint;
    is_open    boolean;
    in_doubt   bigint[];
    entry      jsonb;
BEGIN
    -- Stay clear of the ids that short transactions and claims are still writing. Each of those would need a note.
    WITH listed AS (
        SELECT t.key AS xid, e.from_id, e.n_notes, e.since <= now() - long_after AS is_long
        FROM jsonb_each(open_transactions) AS t
        CROSS JOIN LATERAL jsonb_to_record(t.value) AS e (from_id bigint, since timestamptz, n_notes integer)
    )
    SELECT xid, from_id, n_notes, least(next_id, (SELECT min(from_id) FROM listed WHERE NOT is_long)) - margin AS quiet_below INTO long
    FROM listed
    WHERE is_long AND n_notes <= most_notes
    ORDER BY from_id
    LIMIT 1;
    IF NOT FOUND OR long.quiet_below < long.from_id + margin THEN
        RETURN open_transactions;
    END IF;
    to_id := least(long.quiet_below, long.from_id + most_ids);

    -- One statement, so that the transaction is open in the snapshot that reads the rows.
    SELECT NOT pg_visible_in_snapshot(long.xid::xid8, pg_current_snapshot()), ARRAY(
        SELECT generate_series(long.from_id, to_id - 1)
        EXCEPT
        SELECT m.id FROM outbox.message AS m WHERE m.id >= long.from_id AND m.id < to_id AND m.xmax = '0'
    ) INTO is_open, in_doubt;
    IF NOT is_open THEN
        RETURN open_transactions;
    END IF;

    entry := open_transactions -> long.xid || jsonb_build_object('n_notes', long.n_notes + cardinality(in_doubt));
    -- With too many notes, its from_id stays where it is for good.
    IF long.n_notes + cardinality(in_doubt) <= most_notes THEN
        INSERT INTO outbox.late_message (written_by, id) SELECT long.xid::xid8, unnest(in_doubt);
        entry := entry || jsonb_build_object('from_id', to_id);
    END IF;
    RETURN jsonb_set(open_transactions, ARRAY[long.xid], entry);
END
$function$;
COMMENT ON FUNCTION outbox.narrow_long_transaction IS 'Part of outbox.move_bookmark: the list, with a higher from_id for the long transaction that has the lowest.';
