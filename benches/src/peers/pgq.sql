-- Sets up the peer PgQ, once its schema is installed. A tick closes a batch whenever a new event waits.
SELECT pgq.create_queue('bench');
SELECT pgq.register_consumer('bench', 'sender');
SELECT pgq.set_queue_config('bench', 'ticker_max_lag', '0');

CREATE FUNCTION bench_enqueue(body text, group_name text) RETURNS void
LANGUAGE plpgsql
AS $$
BEGIN
    PERFORM pgq.insert_event('bench', 'bench.made.v1', body, group_name, NULL, NULL, NULL);
END
$$;
