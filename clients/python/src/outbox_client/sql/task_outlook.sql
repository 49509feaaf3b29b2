-- Tells whether a Celery task can join this transaction. It needs no rights, because an error would abort the transaction.
-- Returns whether the transaction has changed or locked a row, a space, and 'ready' or the obstacle.
SELECT (pg_current_xact_id_if_assigned() IS NOT NULL)::text || ' ' || CASE
    WHEN current_setting('transaction_read_only')::boolean THEN 'read_only'
    WHEN count(*) FILTER (WHERE p.proname = 'enqueue_strict') = 0 THEN 'missing'
    WHEN bool_or(p.proname = 'check_schema' AND strpos(replace(p.prosrc, '"', ''), '''' || replace(n.nspname, '"', '') || '.message''') = 0)
    THEN 'renamed'
    WHEN NOT bool_and(has_schema_privilege(n.oid, 'USAGE') AND has_function_privilege(p.oid, 'EXECUTE')) THEN 'forbidden'
    ELSE 'ready'
END
FROM pg_catalog.pg_proc AS p
JOIN pg_catalog.pg_namespace AS n ON n.oid = p.pronamespace
WHERE n.nspname = {schema}::name AND p.proname IN ('enqueue_strict', 'check_schema')
