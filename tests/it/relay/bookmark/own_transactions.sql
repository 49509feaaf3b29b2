-- Leaves the transactions of other databases out of the bookmark's list. random.rs tests the list without this filter.
ALTER FUNCTION outbox.list_open_transactions RENAME TO list_transactions_of_server;

CREATE FUNCTION outbox.list_open_transactions(stored outbox.relay_bookmark, snapshot pg_snapshot, own_xid xid8) RETURNS jsonb
LANGUAGE sql
AS $function$
    SELECT coalesce(jsonb_object_agg(listed.key, listed.value), '{}')
    FROM jsonb_each(outbox.list_transactions_of_server(stored, snapshot, own_xid)) AS listed
    WHERE listed.key::xid8::xid IN (SELECT backend_xid FROM pg_stat_activity WHERE datname = current_database())
$function$;
