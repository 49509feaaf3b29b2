from sqlalchemy import ForeignKey
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, relationship


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "celery_order"

    id: Mapped[int] = mapped_column(primary_key=True)
    part_of: Mapped[int | None] = mapped_column(ForeignKey("celery_order.id"))
    parts: Mapped[list[Order]] = relationship()
