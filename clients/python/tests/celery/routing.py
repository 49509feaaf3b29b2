"""An application whose sessions write to a primary, and read from a replica."""

from collections.abc import Callable, Generator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any

import psycopg
from sqlalchemy import text
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from outbox_client import AsyncOutbox, Outbox, testing
from outbox_client._coroutines import resolved
from outbox_client.celery import tasks_in
from outbox_client.testing import aio

from ..clients import Undo
from ..inbox.libraries import entered
from .tasks import note

SECOND_COMMIT_FAILED = "ignore:transaction already deassociated"  # SQLAlchemy warns when it rolls back the connection that has committed.
WAYS = ("enqueue", "tasks_in")
MOMENTS = {
    "first": ["send", "add"],
    "after a read": ["read", "send", "add"],
    "after add": ["add", "send"],
    "after flush": ["add", "flush", "send", "read"],
    "after flush and read": ["add", "flush", "read", "send"],
}
ENDS = ("commit", "rollback", "failed commit", "savepoint rollback")


class Base(DeclarativeBase):
    pass


class Sale(Base):
    __tablename__ = "sale"

    id: Mapped[int] = mapped_column(primary_key=True)
    number: Mapped[int]


@dataclass
class Shop:
    sessions: Callable[[], Any]
    primary: psycopg.Connection[Any]

    def take_counts(self) -> tuple[int, int]:
        """Deletes the committed sales and messages, and returns their numbers."""
        return self.primary.execute("DELETE FROM sale").rowcount, self.primary.execute("DELETE FROM outbox.message").rowcount

    async def check_every_transaction(self, way: str) -> None:
        for moment in MOMENTS:
            for end in ENDS:
                await self.sell(way, moment, end)
                expected = {"commit": (1, 1), "savepoint rollback": (1, 0)}.get(end, (0, 0))
                assert self.take_counts() == expected, (moment, end)

    async def sell(self, way: str, moment: str, end: str) -> None:
        with suppress(Undo, IntegrityError):
            async with entered(self.sessions()) as session, entered(session.begin()):
                for step in MOMENTS[moment]:
                    if step == "add":
                        session.add_all(Sale(number=1) for _ in range(2 if end == "failed commit" else 1))
                    elif step == "flush":
                        await resolved(session.flush())
                    elif step == "read":
                        await reads_from_standby(session)
                    elif end == "savepoint rollback":
                        async with entered(session.begin_nested()) as savepoint:
                            await send(way, session)
                            await resolved(savepoint.rollback())
                    else:
                        await send(way, session)
                if end == "rollback":
                    raise Undo


async def send(way: str, session: Any) -> None:
    if way == "enqueue":
        outbox, helpers = (AsyncOutbox(), aio) if hasattr(session, "sync_session") else (Outbox(), testing)
        await resolved(outbox.enqueue(session, "orders", "sold", {}))
        await resolved(helpers.assert_enqueued(session, "orders", "sold"))
    else:
        with tasks_in(session):
            note.delay()


async def reads_from_standby(session: Any) -> bool:
    return bool(await resolved(session.scalar(text("SELECT pg_is_in_recovery()"))))


@contextmanager
def shop_on(primary_url: str, sessions: Callable[[], Any]) -> Generator[Shop]:
    with psycopg.connect(primary_url, autocommit=True) as primary:
        shop = Shop(sessions, primary)
        shop.take_counts()
        yield shop
