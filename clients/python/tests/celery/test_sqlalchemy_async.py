"""A plain `delay` joins an async transaction, although it can't await."""

import asyncio
from collections.abc import AsyncIterator
from random import Random
from typing import Any

import psycopg
import pytest
from celery import Celery
from sqlalchemy import Engine, func, insert, select
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine, AsyncSession, create_async_engine

from outbox_client import NotInTransaction, Outbox
from outbox_client.celery import tasks_in, use_sqlalchemy
from outbox_client.testing import aio, enqueued

from ..queues import Queue
from .conftest import Counts
from .models import Order
from .tasks import make_app, note

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("orders", "owner")]


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture(params=["asyncpg", "psycopg"])
async def async_engine(request: pytest.FixtureRequest, app: Celery, engine: Engine) -> AsyncIterator[AsyncEngine]:
    async_engine = create_async_engine(engine.url.set(drivername=f"postgresql+{request.param}"))
    use_sqlalchemy(app, async_engine, strict=True)
    yield async_engine
    await async_engine.dispose()


async def test_each_asyncio_task_uses_its_own_transaction(app: Celery, async_engine: AsyncEngine, owner: psycopg.Connection[Any]) -> None:
    async def request(end: str) -> None:
        async with AsyncSession(async_engine) as session:
            await session.execute(insert(Order))
            with pytest.raises(NotInTransaction, match="another thread"):
                await asyncio.to_thread(app.send_task, "in a thread")
            app.send_task(end)
            await getattr(session, end)()

    async with async_engine.begin():  # The requests inherit this one.
        await asyncio.gather(request("commit"), request("rollback"))
    assert [message.message_type for message in enqueued(owner)] == ["commit"]


@pytest.mark.parametrize("kind", [AsyncSession, AsyncConnection])
async def test_the_committed_tasks_are_kept_in_order(async_engine: AsyncEngine, owner: psycopg.Connection[Any], kind: Any) -> None:
    random = Random(1)

    async def work(transaction: Any, depth: int) -> list[str]:
        ids = []
        for step in random.choices(["delay", "savepoint", "query", "run_sync"], [4, 4, 1, 1], k=random.randint(1, 3)):
            if step == "delay":
                ids.append(note.delay().id)
            elif step == "run_sync":
                ids.append(await session.run_sync(lambda _: note.delay().id))
            elif step == "query":
                await session.execute(select(1))
            elif depth < 2:
                async with session.begin_nested() as savepoint:
                    ids += await work(savepoint, depth + 1)
        if random.random() < 0.3:
            await transaction.rollback()
            return []
        return ids

    committed = []
    async with kind(async_engine) as session:
        for _ in range(20):
            async with session.begin() as transaction:
                committed += await work(transaction, 0)
    assert committed
    assert [message.correlation_id for message in enqueued(owner)] == committed


async def test_a_task_commits_with_an_outer_transaction(async_engine: AsyncEngine, counts: Counts) -> None:
    async with async_engine.begin() as connection, AsyncSession(connection) as session:
        await session.execute(insert(Order))
        note.delay()
    assert counts() == {"outbox": 1, "direct": 0}


async def test_a_task_before_a_transaction_or_after_its_commit_goes_to_sqs(async_engine: AsyncEngine, counts: Counts) -> None:
    async with AsyncSession(async_engine) as session:
        note.delay()
        session.add(order := Order())
        await session.commit()
        await session.refresh(order)
        note.delay(order.id)
    assert counts() == {"outbox": 0, "direct": 2}


async def test_a_task_without_a_change_joins_only_if_it_is_told_to(async_engine: AsyncEngine, counts: Counts) -> None:
    async with AsyncSession(async_engine) as session:
        with tasks_in(session), pytest.raises(NotInTransaction, match="no open transaction"):
            note.delay()
        await session.execute(select(1))
        note.delay()
        await session.execute(select(func.now()))  # Any function may have changed rows.
        with pytest.raises(NotInTransaction, match="may have changes"):
            note.delay()
        with tasks_in(session):
            note.delay()
        assert len(await aio.enqueued(session)) == 1
        with pytest.raises(NotInTransaction, match="before the first change"):
            await session.commit()
    async with async_engine.execution_options(isolation_level="AUTOCOMMIT").begin():
        note.delay()
    assert counts() == {"outbox": 1, "direct": 2}


async def test_in_strict_mode_the_data_cannot_commit_without_a_refused_task(app: Celery, async_engine: AsyncEngine) -> None:
    count = select(func.count(Order.id))
    async with AsyncSession(async_engine) as session:
        before = await session.scalar(count)
        await session.execute(insert(Order))
        app.send_task("bad\0name")
        with pytest.raises(NotInTransaction, match="NUL"):
            await session.scalar(count)
        with pytest.raises(NotInTransaction, match="NUL"):
            await session.commit()
    async with AsyncSession(async_engine) as session:
        assert await session.scalar(count) == before


async def test_the_commit_wakes_the_relay(async_engine: AsyncEngine, queue: Queue) -> None:
    with make_app(prefix="") as app:
        use_sqlalchemy(app, async_engine, outbox=Outbox(wake_queue_url=queue.url))
        async with AsyncSession(async_engine) as session, session.begin():
            note.delay()
    assert queue.bodies() == ["wake"]
