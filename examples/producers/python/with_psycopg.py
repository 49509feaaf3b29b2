"""An order and its message in one transaction, by psycopg 3."""

import psycopg
from outbox_client import Outbox, message_id_for

import shop

outbox = Outbox()


def place_order(connection: psycopg.Connection, order: shop.Order) -> None:
    with outbox.transaction(connection):  # It wakes the relay after the commit.
        connection.execute(
            "INSERT INTO shop_order (id, customer, cents) VALUES (%s, %s, %s) ON CONFLICT (id) DO NOTHING",
            (order.id, order.customer, order.cents),
        )
        outbox.enqueue(
            connection,
            "orders",
            "order.placed.v1",
            order.event(),
            message_group=order.id,
            message_id=message_id_for("order.placed.v1", order.id),  # A retry has the same id, so it inserts nothing.
            correlation_id=f"order-{order.id}",
        )
        order.charge()  # An exception rolls the transaction back.


# Without a threshold nothing is prepared under a name, so that it may go through a transaction pooler.
with psycopg.connect(shop.database_url(), autocommit=True, prepare_threshold=None) as connection:
    shop.run(lambda order: place_order(connection, order))
