-- Runs :call only in the transaction with the id :id. Returns its result, a space and that id, or 'elsewhere' in any other transaction.
-- If :id is null, any transaction that has an id will do. A statement outside a transaction never starts with one.
SELECT coalesce((:call WHERE pg_current_xact_id_if_assigned() = coalesce(:id::text::xid8, pg_current_xact_id_if_assigned()))
                    || ' ' || pg_current_xact_id_if_assigned()::text,
                'elsewhere') AS result
