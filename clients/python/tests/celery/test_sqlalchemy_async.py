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

from outbox_client import MessageRefused
from outbox_client.celery import tasks_in, use_sqlalchemy
from outbox_client.testing import enqueued

from .models import Order
from .tasks import note

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("orders", "owner")]


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture(params=["asyncpg", "psycopg"])
async def async_engine(request: pytest.FixtureRequest, app: Celery, engine: Engine) -> AsyncIterator[AsyncEngine]:
    async_engine = create_async_engine(engine.url.set(drivername=f"postgresql+{request.param}"))
    use_sqlalchemy(app)
    yield async_engine
    await async_engine.dispose()


async def test_each_asyncio_task_uses_its_own_transaction(app: Celery, async_engine: AsyncEngine, owner: psycopg.Connection[Any]) -> None:
    async def request(end: str) -> None:
        async with AsyncSession(async_engine) as session:
            await session.execute(insert(Order))
            with tasks_in(session):
                await session.execute(select(1))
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
                with tasks_in(session):
                    committed += await work(transaction, 0)
    assert committed
    assert [message.correlation_id for message in enqueued(owner)] == committed


async def test_the_data_cannot_commit_without_a_task_that_postgres_refuses(async_engine: AsyncEngine) -> None:
    count = select(func.count(Order.id))
    async with AsyncSession(async_engine) as session:
        before = await session.scalar(count)
        await session.execute(insert(Order))
        with tasks_in(session):
            note.apply_async(message_attributes={"message_id": {"DataType": "String", "StringValue": "reserved"}})
        with pytest.raises(MessageRefused, match="headers"):
            await session.scalar(count)
        with pytest.raises(MessageRefused, match="headers"):
            await session.commit()
    async with AsyncSession(async_engine) as session:
        assert await session.scalar(count) == before
