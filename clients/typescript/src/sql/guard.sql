-- Runs :call only in the transaction with the id :id. Returns its result, a space and that id, or 'elsewhere' in any other transaction.
-- If :id is 'assigned', any transaction that has an id will do. A statement outside a transaction never starts with one. 'any' always does.
SELECT coalesce((SELECT result || ' ' || id
                 FROM (:call, pg_current_xact_id()::text AS id
                       WHERE :id::text IN ('any', pg_current_xact_id_if_assigned()::text,
                                           CASE WHEN pg_current_xact_id_if_assigned() IS NOT NULL THEN 'assigned' END)) AS call),
                'elsewhere') AS result
