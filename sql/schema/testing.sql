-- What an application's tests call.

-- A visible row whose transaction is in progress is the caller's own, perhaps from a savepoint. xmin has only 32 bits, so its full
-- number is counted from the current transaction's. created_at leaves out older rows that the transaction has only changed.
CREATE OR REPLACE FUNCTION outbox.enqueued_in_transaction() RETURNS SETOF outbox.message
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
RETURN unnest(ARRAY(
    SELECT m AS message
    FROM outbox.message AS m
    CROSS JOIN pg_current_xact_id_if_assigned() AS own (xact_id)
    WHERE outbox.check_schema() IS NULL AND CASE WHEN m.created_at = now() THEN
        pg_xact_status((own.xact_id::text::bigint + age(own.xact_id::xid) - age(m.xmin))::text::xid8) = 'in progress'
    END
    ORDER BY m.id
));
COMMENT ON FUNCTION outbox.enqueued_in_transaction IS 'The messages that the current transaction has enqueued, for tests whose login may not read the table. It scans the whole table.';
