"""An order and its message in one transaction, by SQLAlchemy 2's ORM."""

import uuid

from outbox_client import Outbox, message_id_for
from sqlalchemy import create_engine, make_url
from sqlalchemy.dialects.postgresql import insert
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, sessionmaker

import shop

outbox = Outbox()


class Base(DeclarativeBase):
    pass


class ShopOrder(Base):
    __tablename__ = "shop_order"

    id: Mapped[uuid.UUID] = mapped_column(primary_key=True)
    customer: Mapped[str]
    cents: Mapped[int]


def place_order(sessions: sessionmaker, order: shop.Order) -> None:
    with sessions.begin() as session:
        row = {"id": order.id, "customer": order.customer, "cents": order.cents}
        session.execute(insert(ShopOrder).values(row).on_conflict_do_nothing(index_elements=["id"]))
        outbox.enqueue(
            session,
            "orders",
            "order.placed.v1",
            order.event(),
            message_group=order.id,
            message_id=message_id_for("order.placed.v1", order.id),  # A retry has the same id, so it inserts nothing.
            correlation_id=f"order-{order.id}",
        )
        order.charge()  # An exception rolls the transaction back.


# SQLAlchemy knows the scheme postgresql only, and takes the driver from it. Without a threshold nothing is prepared under
# a name, so that it may go through a transaction pooler.
url = make_url(shop.database_url()).set(drivername="postgresql+psycopg")
engine = create_engine(url, connect_args={"prepare_threshold": None})
sessions = sessionmaker(engine)
shop.run(lambda order: place_order(sessions, order))
