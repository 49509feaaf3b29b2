-- Valid calls of the functions $1 in the schema acme, without the schema's name: one with the required arguments, and one with all.
SELECT DISTINCT format('%s(%s)', f.proname, array_to_string(arguments[:n_given], ', ')) AS call,
       n_given > f.pronargs - f.pronargdefaults AS skips_defaults
FROM pg_proc AS f
CROSS JOIN unnest(ARRAY[f.pronargs - f.pronargdefaults, f.pronargs]) AS n_given
CROSS JOIN LATERAL (
    SELECT array_agg(CASE
        WHEN a.name = 'messages' THEN $$'[{"destination": "orders", "message_type": "t", "payload": "p"}]'$$
        WHEN t.typtype = 'p' OR t.typname = 'int8' THEN '1'
        WHEN t.typname IN ('text', 'fallback_text') THEN $$'orders'$$
        WHEN t.typname IN ('json', 'jsonb', 'bytea') THEN $$'{}'::$$ || t.typname
        WHEN t.typname = '_text' THEN $$ARRAY['orders']$$
        WHEN t.typname = 'uuid' THEN 'gen_random_uuid()'
        ELSE 'NULL'
    END ORDER BY a.place)
    FROM unnest(f.proargtypes::oid[], f.proargnames) WITH ORDINALITY AS a (type, name, place)
    JOIN pg_type AS t ON t.oid = a.type
) AS given (arguments)
WHERE f.pronamespace = 'acme'::regnamespace AND f.proname::text = ANY ($1::text[])
