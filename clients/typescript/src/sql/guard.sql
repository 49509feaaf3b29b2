-- Runs :call only in the transaction with the id :id, and returns 'elsewhere' in any other.
-- If :id is null, any transaction that has an id will do. A statement outside a transaction never starts with one.
SELECT coalesce((:call WHERE pg_current_xact_id_if_assigned() = coalesce(:id::text::xid8, pg_current_xact_id_if_assigned())),
                'elsewhere') AS result
