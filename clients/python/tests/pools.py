"""Each library with a pool of two. A pool gives a function that takes a connection."""

import asyncio
import queue
from collections.abc import AsyncGenerator, Callable, Generator
from contextlib import asynccontextmanager, contextmanager
from functools import partial
from typing import Any

import asyncpg
import django.db
import psycopg2
import psycopg_pool
import sqlalchemy
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import sessionmaker

from .clients import DjangoClient, entered, wait

TIMEOUT_SECONDS = 0.05
Acquire = Callable[[], Any]


@contextmanager
def _psycopg(url: str, *, is_async: bool) -> Generator[Acquire]:
    async def create() -> Any:
        pool = psycopg_pool.AsyncConnectionPool if is_async else psycopg_pool.ConnectionPool
        return pool(url, min_size=2, max_size=2, open=False, kwargs={"autocommit": True})

    with entered(wait(create())) as pool:
        yield pool.connection


@contextmanager
def _asyncpg(url: str) -> Generator[Acquire]:
    async def create() -> Any:
        return await asyncpg.create_pool(url, min_size=2, max_size=2, command_timeout=TIMEOUT_SECONDS)

    pool = wait(create())
    yield pool.acquire
    pool.terminate()  # Closing it could time out.


@contextmanager
def _asyncpg_without_reset(url: str) -> Generator[Acquire]:
    """Long-lived connections, as a worker keeps them. Nothing ends a transaction that a request has left open."""
    idle: asyncio.Queue[Any] = asyncio.Queue()

    @asynccontextmanager
    async def acquire() -> AsyncGenerator[Any]:
        connection = await idle.get()
        try:
            if connection is None or connection.is_closed():
                connection = await asyncpg.connect(url, command_timeout=TIMEOUT_SECONDS)
            yield connection
        finally:
            idle.put_nowait(connection)

    for _ in range(2):
        idle.put_nowait(None)
    yield acquire
    for _ in range(2):
        if connection := idle.get_nowait():
            connection.terminate()


@contextmanager
def _psycopg2(url: str) -> Generator[Acquire]:
    """psycopg2's own pool can't wait for a connection."""
    idle: queue.Queue[Any] = queue.Queue()

    @contextmanager
    def acquire() -> Generator[Any]:
        connection = idle.get()
        try:
            connection = psycopg2.connect(url) if connection.closed else connection
            yield connection
        finally:
            idle.put(connection)

    for _ in range(2):
        idle.put(psycopg2.connect(url))
    yield acquire
    for _ in range(2):
        idle.get().close()


@contextmanager
def _sqlalchemy(url: str, *, driver: str, is_async: bool, is_session: bool) -> Generator[Acquire]:
    create: Any = create_async_engine if is_async else sqlalchemy.create_engine
    arguments = {"command_timeout": TIMEOUT_SECONDS} if driver == "asyncpg" else {}
    engine = create(sqlalchemy.make_url(url).set(drivername=f"postgresql+{driver}"), pool_size=2, max_overflow=0, connect_args=arguments)
    yield (async_sessionmaker if is_async else sessionmaker)(engine) if is_session else engine.connect
    wait(engine.dispose())


@contextmanager
def _django(url: str) -> Generator[Acquire]:
    client = DjangoClient(url, False)
    client.connection.settings_dict["OPTIONS"]["pool"] = {"min_size": 2, "max_size": 2}

    @contextmanager
    def acquire() -> Generator[Any]:
        try:
            yield django.db.connections[client.alias]
        finally:
            django.db.connections[client.alias].close()

    yield acquire
    client.connection.close_pool()
    client.close()


POOLS: dict[str, Callable[[str], Any]] = {
    "psycopg": partial(_psycopg, is_async=False),
    "psycopg_async": partial(_psycopg, is_async=True),
    "psycopg2": _psycopg2,
    "asyncpg": _asyncpg,
    "asyncpg_without_reset": _asyncpg_without_reset,
    "sqlalchemy_session": partial(_sqlalchemy, driver="psycopg", is_async=False, is_session=True),
    "sqlalchemy_connection": partial(_sqlalchemy, driver="psycopg2", is_async=False, is_session=False),
    "sqlalchemy_async_session": partial(_sqlalchemy, driver="asyncpg", is_async=True, is_session=True),
    "sqlalchemy_async_connection": partial(_sqlalchemy, driver="psycopg", is_async=True, is_session=False),
    "django": _django,
}
