-- Places an order, by psql alone: psql -v order_id=UUID -v customer=NAME -v cents=1250 -f place_order.sql
-- psql writes :'customer' as a quoted literal. With -v declined=1 the last step fails, and nothing is left of the order.
\set ON_ERROR_STOP on

BEGIN;

-- A retry inserts no order, and so enqueues no message.
WITH new_order AS (
    INSERT INTO shop_order (id, customer, cents)
    VALUES (:'order_id', :'customer', :'cents')
    ON CONFLICT (id) DO NOTHING
    RETURNING id, customer, cents
)
SELECT outbox.enqueue(
    destination    => 'orders',
    message_type   => 'order.placed.v1',
    payload        => jsonb_build_object('order_id', id, 'customer', customer, 'cents', cents),
    message_group  => id,
    correlation_id => 'order-' || id
)
FROM new_order;

\if :{?declined}
    -- Breaks the CHECK of the table. psql ends with status 3, and its transaction with the connection.
    UPDATE shop_order SET cents = -cents WHERE id = :'order_id';
\endif

COMMIT;
\ir wake.sql
