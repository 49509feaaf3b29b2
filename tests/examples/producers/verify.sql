-- What an example must have left, for `check`: one line for each thing that is not so.
--   :placed, :declined   the ids that it printed: of the order that it placed twice, and of the one that was declined
--   :n_orders, :n_messages, :n_numbers   what was there before: orders, messages, and numbers taken from the outbox's sequence
WITH the_order AS (
    SELECT id, customer, cents FROM shop_order WHERE id = :'placed'
),
the_message AS (
    SELECT * FROM outbox.message WHERE payload LIKE '%' || :'placed' || '%'
)
SELECT problem
FROM (
    VALUES
        ('no single order with the id that was printed', (SELECT count(*) = 1 FROM the_order)),
        ('another customer or price', (SELECT customer = 'Zoë "½" O''Neill' AND cents = 1250 FROM the_order)),
        ('no single message of the order', (SELECT count(*) = 1 FROM the_message)),
        ('another destination or type', (SELECT destination = 'orders' AND message_type = 'order.placed.v1' FROM the_message)),
        ('another group', (SELECT message_group = :'placed' FROM the_message)),
        ('another correlation id', (SELECT correlation_id = 'order-' || :'placed' FROM the_message)),
        ('a payload that is not of the order', (
            SELECT payload::jsonb = jsonb_build_object('order_id', the_order.id, 'customer', customer, 'cents', cents)
            FROM the_order, the_message
        )),
        ('a declined order that is there', NOT EXISTS (SELECT FROM shop_order WHERE id = :'declined')),
        ('a message of the declined order', NOT EXISTS (SELECT FROM outbox.message WHERE payload LIKE '%' || :'declined' || '%')),
        -- A number that was taken is not given back by a rollback.
        ('enqueue was not called once for each order', (SELECT last_value = :'n_numbers' + 2 FROM outbox.message_id_seq)),
        ('other orders', (SELECT count(*) = :'n_orders' + 1 FROM shop_order)),
        ('other messages', (SELECT count(*) = :'n_messages' + 1 FROM outbox.message))
) AS claim (problem, holds)
WHERE holds IS NOT TRUE;
