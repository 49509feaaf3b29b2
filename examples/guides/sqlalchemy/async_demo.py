"""Enqueues with an AsyncSession. Run it after you have installed the schema."""

import asyncio

from outbox_client import AsyncOutbox
from outbox_client.testing.aio import assert_enqueued
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

import models

outbox = AsyncOutbox()


async def main() -> None:
    engine = create_async_engine(models.engine.url)
    async with AsyncSession(engine) as session:
        await outbox.enqueue(session, "orders", "order.paid.v1", {"order_id": 1})
        await assert_enqueued(session, "orders", "order.paid.v1")
        await session.rollback()
    await engine.dispose()


asyncio.run(main())
