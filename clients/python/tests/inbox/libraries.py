"""Each kind of inbox behind one interface. Handlers are async, and with a sync library they just never suspend."""

import asyncio
from collections.abc import AsyncGenerator, Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from functools import partial
from types import SimpleNamespace
from typing import Any

import asyncpg
import django.db
import psycopg
import psycopg2.pool
import psycopg_pool
import sqlalchemy
from sqlalchemy.ext.asyncio import async_sessionmaker
from sqlalchemy.orm import sessionmaker

import outbox_client.django
from outbox_client import AsyncInbox, AsyncOutbox, Inbox, Message, Outbox, ReceivedMessage, read_message
from outbox_client._coroutines import resolved, run_now
from outbox_client.testing import sqs_record

from ..clients import DjangoClient, SqlAlchemyClient, wait

Handler = Callable[[Any, ReceivedMessage], Coroutine[Any, Any, object]]

N_CONNECTIONS = 3
TABLE = "CREATE TABLE IF NOT EXISTS effect (name text, once int UNIQUE INITIALLY DEFERRED); GRANT ALL ON effect TO PUBLIC"
FAILS = "SELECT 1 / 0"
FAILS_AT_COMMIT = "INSERT INTO effect VALUES ('twice', pg_backend_pid()), ('twice', pg_backend_pid())"
DISCONNECTS = "SELECT pg_terminate_backend(pg_backend_pid())"


def new_record(body: str = "a", **options: Any) -> dict[str, Any]:
    return sqs_record(Message("orders", "order.placed.v1", body, **options))


def lambda_context(milliseconds: int) -> Any:
    return SimpleNamespace(get_remaining_time_in_millis=lambda: milliseconds)


@asynccontextmanager
async def entered(block: Any) -> AsyncGenerator[Any]:
    if hasattr(block, "__aenter__"):
        async with block as value:
            yield value
    else:
        with block as value:
            yield value


class Library:
    """A driver. The other libraries override what differs."""

    def __init__(self, database: Any, close: Callable[[], object] = lambda: None, *, is_async: bool = False) -> None:
        self.database, self.is_async = database, is_async
        self.outbox: Any = AsyncOutbox() if is_async else Outbox()
        self._closers = [close]

    def inbox(self, consumer: str = "billing", **options: Any) -> Any:
        inbox = (AsyncInbox if self.is_async else Inbox)(self.database, consumer, **options)
        self._closers.append(inbox.close)
        return inbox

    def native(self, handler: Handler) -> Callable[..., Any]:
        return handler if self.is_async else lambda tx, message: run_now(handler(tx, message))

    def handle(self, inbox: Any, record: object, handler: Handler | None = None) -> Any:
        return wait(inbox.handle(record, self.native(handler or self.write_body)))

    def consume(self, inbox: Any, records: list[Any], handler: Handler | None = None, context: Any = None) -> list[str]:
        """Returns the SQS ids of the unfinished records."""
        response = inbox.consume({"Records": records}, context, self.native(handler or self.write_body), report_batch_item_failures=True)
        return [it["itemIdentifier"] for it in wait(response)["batchItemFailures"]]

    async def execute(self, tx: Any, sql: str) -> None:
        await resolved((tx if hasattr(tx, "execute") else tx.cursor()).execute(sql))

    async def write(self, tx: Any, name: str) -> None:
        await self.execute(tx, f"INSERT INTO effect VALUES ('{name}')")

    async def write_body(self, tx: Any, message: ReceivedMessage) -> None:
        await self.write(tx, message.text())

    async def enqueue(self, tx: Any, name: str) -> None:
        await resolved(self.outbox.enqueue(tx, "orders", name, {}))

    def savepoint(self, tx: Any) -> Any:
        return self.outbox.transaction(tx)

    async def by_receive(self, record: object, handler: Handler) -> None:
        """What an application writes without an inbox. It needs a pool."""
        message, pool = read_message(record), self.database
        take, put_back = (pool.acquire, pool.release) if hasattr(pool, "acquire") else (pool.getconn, pool.putconn)
        tx = await resolved(take())
        try:
            async with entered(self.outbox.transaction(tx)):
                if await resolved(self.outbox.receive(tx, "billing", message)):
                    await handler(tx, message)
        finally:
            await resolved(put_back(tx))

    def in_parallel(self, worker: Callable[[], Coroutine[Any, Any, None]]) -> None:
        async def as_tasks() -> None:
            await asyncio.gather(*(worker() for _ in range(N_CONNECTIONS)))

        def in_thread(_: int) -> None:
            run_now(worker())
            django.db.connections.close_all()

        if self.is_async:
            wait(as_tasks())
        else:
            with ThreadPoolExecutor(N_CONNECTIONS) as threads:
                list(threads.map(in_thread, range(N_CONNECTIONS)))

    def close(self) -> None:
        for close in self._closers:
            wait(close())


class SqlAlchemy(Library):
    def __init__(self, url: str, is_pooled: bool, *, driver: str, is_async: bool = False) -> None:
        client = SqlAlchemyClient(url, is_pooled, driver=driver, is_async=is_async, is_session=True)
        self.engine = client.engine
        super().__init__(async_sessionmaker(self.engine) if is_async else sessionmaker(self.engine), client.close, is_async=is_async)

    async def execute(self, tx: Any, sql: str) -> None:
        await resolved(tx.execute(sqlalchemy.text(sql)))

    def savepoint(self, tx: Any) -> Any:
        return tx.begin_nested()

    async def by_receive(self, record: object, handler: Handler) -> None:
        message = read_message(record)
        async with entered(self.database.begin()) as session:
            if await resolved(self.outbox.receive(session, "billing", message)):
                await handler(session, message)


class Django(Library):
    def __init__(self, url: str, is_pooled: bool) -> None:
        client = DjangoClient(url, is_pooled)
        super().__init__(client.alias, client.close)

    def inbox(self, consumer: str = "billing", **options: Any) -> Any:
        return outbox_client.django.Inbox(consumer, using=self.database, **options)

    def native(self, handler: Handler) -> Callable[..., Any]:
        return lambda message: run_now(handler(django.db.connections[self.database], message))

    def savepoint(self, tx: Any) -> Any:
        return django.db.transaction.atomic(self.database)

    async def by_receive(self, record: object, handler: Handler) -> None:
        message = read_message(record)
        with django.db.transaction.atomic(self.database):
            if outbox_client.django.receive("billing", message, using=self.database):
                await handler(django.db.connections[self.database], message)


def _psycopg_options(is_pooled: bool) -> dict[str, Any]:
    return {"autocommit": True, "prepare_threshold": None if is_pooled else 5}


def _psycopg_pool(url: str, is_pooled: bool, *, is_async: bool = False) -> Library:
    kind: Any = psycopg_pool.AsyncConnectionPool if is_async else psycopg_pool.ConnectionPool
    pool = kind(url, min_size=N_CONNECTIONS, kwargs=_psycopg_options(is_pooled), open=False)
    wait(pool.open(wait=True))
    return Library(pool, pool.close, is_async=is_async)


def _psycopg2_pool(url: str, is_pooled: bool) -> Library:
    pool = psycopg2.pool.ThreadedConnectionPool(N_CONNECTIONS, N_CONNECTIONS, url)
    return Library(pool, pool.closeall)


def _asyncpg_pool(url: str, is_pooled: bool) -> Library:
    async def create() -> Any:
        return await asyncpg.create_pool(url, min_size=N_CONNECTIONS, statement_cache_size=0 if is_pooled else 100)

    pool = wait(create())
    return Library(pool, pool.terminate, is_async=True)


# Each takes the URL, and whether it leads through a transaction pooler.
WITH_POOLS: dict[str, Callable[[str, bool], Library]] = {
    "psycopg": _psycopg_pool,
    "psycopg_async": partial(_psycopg_pool, is_async=True),
    "psycopg2": _psycopg2_pool,
    "asyncpg": _asyncpg_pool,
    "sqlalchemy_psycopg": partial(SqlAlchemy, driver="psycopg"),
    "sqlalchemy_psycopg2": partial(SqlAlchemy, driver="psycopg2"),
    "sqlalchemy_psycopg_async": partial(SqlAlchemy, driver="psycopg", is_async=True),
    "sqlalchemy_asyncpg": partial(SqlAlchemy, driver="asyncpg", is_async=True),
    "django": Django,
}
LIBRARIES: dict[str, Callable[[str, bool], Library]] = {
    **WITH_POOLS,
    "psycopg_function": lambda url, is_pooled: Library(partial(psycopg.connect, url, **_psycopg_options(is_pooled))),
    "asyncpg_function": lambda url, _: Library(partial(asyncpg.connect, url, statement_cache_size=0), is_async=True),
}
