-- Saves an order and its message in one transaction. psql gets the variables customer and amount.
BEGIN;
INSERT INTO shop_order (customer, total) VALUES (:'customer', :'amount') RETURNING id, total, total > 100 AS is_declined \gset
SELECT outbox.enqueue('orders', 'order.placed.v1', json_build_object('id', :id, 'amount', :total), correlation_id => :id) \gset
\if :is_declined
    DO $$ BEGIN RAISE 'card declined'; END $$;
\endif
COMMIT;
\echo placed order :id
