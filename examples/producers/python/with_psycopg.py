"""An order and its message in one transaction, by psycopg 3."""

import psycopg

import shop
from wake import wake


def place_order(connection: psycopg.Connection, order: shop.Order) -> None:
    with connection.transaction():
        connection.execute(
            "INSERT INTO shop_order (id, customer, cents) VALUES (%s, %s, %s) ON CONFLICT (id) DO NOTHING",
            (order.id, order.customer, order.cents),
        )
        # The order's id is its message's too: called again, this returns the first row's id and inserts nothing.
        connection.execute(
            """
            SELECT outbox.enqueue(
                destination => 'orders', message_type => 'order.placed.v1', payload => %s,
                message_group => %s, message_id => %s, correlation_id => %s
            )
            """,
            (order.event(), order.id, order.id, f"order-{order.id}"),
        )
        order.charge()  # An exception rolls the transaction back.
    wake()


# Without a threshold nothing is prepared under a name, so that it may go through a transaction pooler.
with psycopg.connect(shop.database_url(), autocommit=True, prepare_threshold=None) as connection:
    shop.run(lambda order: place_order(connection, order))
