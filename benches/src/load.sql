-- The benchmark enqueues through a function of this name in every system, so that all have the same producers.
CREATE FUNCTION bench_enqueue(body text, group_name text) RETURNS void
LANGUAGE plpgsql
AS $$
BEGIN
    PERFORM outbox.enqueue('bench', 'bench.made.v1', body, group_name);
END
$$;
