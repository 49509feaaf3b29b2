"""Where an inbox gets a driver's connections: from the driver's pool, or from a function that connects."""

import asyncio
import inspect
import os
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from .._adapters import async_adapter_for, sync_adapter_for
from .._adapters.driver import Driver
from .._coroutines import resolved
from .._errors import SetupError
from .database import Checkout, Database, is_from
from .drivers import DriverCheckout


def driver_database(given: Any, schema: str, *, is_async: bool) -> Database:
    database: Database
    if is_from(given, "psycopg_pool"):
        database = _PsycopgPool(given, schema, is_async)
        database.require_kind(is_async=inspect.iscoroutinefunction(given.getconn))
    elif is_from(given, "psycopg2") and hasattr(given, "getconn"):
        database = _Psycopg2Pool(given, schema, is_async)
        database.require_kind(is_async=False)
    elif is_from(given, "asyncpg") and hasattr(given, "acquire"):
        database = _AsyncpgPool(given, schema, is_async)
        database.require_kind(is_async=True)
    elif callable(given):
        database = _Function(given, schema, is_async)
    else:
        raise TypeError(f"an inbox must be able to reconnect, so pass a pool or a function that connects, not a {type(given).__name__}")
    return database


class _Source(Database):
    def __init__(self, given: Any, schema: str, is_async: bool) -> None:
        self.is_async = is_async
        self._given = given
        self._schema = schema

    def _checkout_of(self, driver: Driver, put_back: Callable[[Any], object]) -> Checkout:
        if is_from(driver.connection, "psycopg2"):
            from .psycopg2 import Psycopg2Checkout

            return Psycopg2Checkout(driver, self._schema, put_back)
        return DriverCheckout(driver, self._schema, put_back)

    def _driver_of(self, connection: object) -> Driver:
        with suppress(TypeError):
            adapter = async_adapter_for(connection) if self.is_async else sync_adapter_for(connection)
            if isinstance(adapter, Driver):
                return adapter
        wanted = "AsyncInbox needs an async connection of psycopg or asyncpg" if self.is_async else "Inbox needs a sync psycopg connection"
        raise SetupError(f"{wanted}, but got a {type(connection).__name__}. With SQLAlchemy, pass the sessionmaker itself")


class _PsycopgPool(_Source):
    async def check_out(self, timeout: float | None) -> Checkout:
        connection = await resolved(self._given.getconn(None if timeout is None else min(timeout, self._given.timeout)))
        return self._checkout_of(self._driver_of(connection), self._given.putconn)

    def n_idle(self) -> int:
        return int(self._given.get_stats()["pool_available"])


class _Psycopg2Pool(_Source):
    async def check_out(self, timeout: float | None) -> Checkout:
        return self._checkout_of(self._driver_of(self._given.getconn()), self._given.putconn)

    def n_idle(self) -> int:
        return int(self._given.minconn)


class _AsyncpgPool(_Source):
    async def check_out(self, timeout: float | None) -> Checkout:
        return self._checkout_of(self._driver_of(await self._given.acquire()), self._given.release)

    def n_idle(self) -> int:
        return int(self._given.get_idle_size())


class _Function(_Source):
    """Keeps the function's connections between messages. Each parallel caller gets its own."""

    def __init__(self, given: Any, schema: str, is_async: bool) -> None:
        super().__init__(given, schema, is_async)
        self._idle_by_owner: dict[tuple[int, asyncio.AbstractEventLoop | None], list[Driver]] = {}

    async def check_out(self, timeout: float | None) -> Checkout:
        driver = self._take_idle() or self._driver_of(await resolved(self._given()) if self.is_async else self._given())
        return self._checkout_of(driver, lambda _: self._idle().append(driver))

    def n_idle(self) -> int:
        return sum(not driver.is_closed() for driver in self._idle())

    async def close(self) -> None:
        while driver := self._take_idle():
            await resolved(driver.connection.close())

    def _take_idle(self) -> Driver | None:
        """Forgets a connection that is closed, or on which other code has begun a transaction."""
        with suppress(IndexError):
            while True:
                driver = self._idle().pop()
                if not driver.is_closed() and not driver.has_begun():
                    return driver
        return None

    def _idle(self) -> list[Driver]:
        """A connection works only in the process and the event loop that opened it. Each `asyncio.run` has a new loop."""
        for process_id, loop in list(self._idle_by_owner):
            if loop and loop.is_closed():
                self._idle_by_owner.pop((process_id, loop), None)
        return self._idle_by_owner.setdefault((os.getpid(), asyncio.get_running_loop() if self.is_async else None), [])
