"""An order and its message in one transaction, by SQLAlchemy 2's ORM."""

import uuid

from sqlalchemy import create_engine, event, make_url, text
from sqlalchemy.dialects.postgresql import insert
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, sessionmaker

import shop
from wake import wake


class Base(DeclarativeBase):
    pass


class ShopOrder(Base):
    __tablename__ = "shop_order"

    id: Mapped[uuid.UUID] = mapped_column(primary_key=True)
    customer: Mapped[str]
    cents: Mapped[int]


ENQUEUE = text("""
    SELECT outbox.enqueue(
        destination => 'orders', message_type => 'order.placed.v1', payload => :payload,
        message_group => :message_group, message_id => :message_id, correlation_id => :correlation_id
    )
""")


def place_order(sessions: sessionmaker, order: shop.Order) -> None:
    with sessions.begin() as session:
        row = {"id": order.id, "customer": order.customer, "cents": order.cents}
        session.execute(insert(ShopOrder).values(row).on_conflict_do_nothing(index_elements=["id"]))
        # The order's id is its message's too: called again, this returns the first row's id and inserts nothing.
        message = {
            "payload": order.event(),
            "message_group": order.id,
            "message_id": order.id,
            "correlation_id": f"order-{order.id}",
        }
        session.execute(ENQUEUE, message)
        # SQLAlchemy also calls this hook for a savepoint, which commits nothing yet.
        event.listen(session, "after_commit", lambda s: s.in_nested_transaction() or wake())
        order.charge()  # An exception rolls the transaction back.


# SQLAlchemy knows the scheme postgresql only, and takes the driver from it. Without a threshold nothing is prepared under
# a name, so that it may go through a transaction pooler.
url = make_url(shop.database_url()).set(drivername="postgresql+psycopg")
engine = create_engine(url, connect_args={"prepare_threshold": None})
sessions = sessionmaker(engine)
shop.run(lambda order: place_order(sessions, order))
