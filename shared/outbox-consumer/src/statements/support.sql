-- outbox.inbox_support
-- Whether the schema and the login allow receive_for.sql, and limit_time.sql. Grants on single columns may leave out expires_at.
SELECT (has_function_privilege(to_regprocedure('outbox.receive_for(text, uuid, interval, boolean)'), 'EXECUTE')
        AND has_function_privilege(to_regprocedure('outbox.do_receive_for(text, uuid, interval, boolean)'), 'EXECUTE')
        AND (SELECT has_column_privilege(attrelid, attnum, 'INSERT') FROM pg_catalog.pg_attribute
             WHERE attrelid = to_regclass('outbox.inbox') AND attname = 'expires_at')) IS TRUE,
       has_function_privilege(to_regprocedure('outbox.limit_time(integer, integer, integer)'), 'EXECUTE') IS TRUE
