-- Returns yes if the outbox has ever had a message, or its inbox has one. Otherwise it returns no. It needs no rights.
-- A purged table can shrink to nothing, so the sequence counts too, if the login may read it.
SELECT CASE WHEN bool_or(pg_catalog.pg_relation_size(c.oid) > 0 OR s.last_value IS NOT NULL) THEN 'yes' ELSE 'no' END
FROM pg_catalog.pg_class AS c
JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
LEFT JOIN pg_catalog.pg_sequences AS s ON s.schemaname = n.nspname AND s.sequencename = 'message_id_seq'
WHERE n.nspname = {schema} AND c.relname IN ('message', 'inbox')
