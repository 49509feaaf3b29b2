-- outbox.commit_order_among
-- Find those of a producer's destinations that have commit order.
--   $1 text[] destinations
-- Returns name.
SELECT name FROM unnest($1::text[]) AS name WHERE outbox.has_commit_order(name)
