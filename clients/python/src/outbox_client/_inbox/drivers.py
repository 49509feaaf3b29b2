"""An inbox's transaction on psycopg 3, psycopg2 and asyncpg. It is a block, so the handler's calls of the outbox work as in any other."""

from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import Any

from .._adapters.block import Block
from .._adapters.driver import AsyncDriver, Driver
from .._calls import Call
from .._coroutines import resolved, uninterrupted
from .._errors import NotCommitted, SetupError
from .._statements import statement
from .database import ENDED, OUTER_TRANSACTION, Checkout, Work, allow_commit, explaining_failed_check


class DriverCheckout(Checkout):
    def __init__(self, driver: Driver, schema: str, put_back: Callable[[Any], object]) -> None:
        self.schema = schema
        self._driver = driver
        self.connection = self.driver_connection = driver.connection
        self._put_back = put_back
        self._restore = AsyncExitStack()  # Undoes `_configure`.
        self._prefix = ""  # SQL to send with the first statement
        self._has_worked = False

    @asynccontextmanager
    async def transaction(self) -> AsyncGenerator[None]:
        if not self.is_lost() and (self._driver.has_begun() or self._driver.stack.top):
            raise SetupError(f"{OUTER_TRANSACTION}; give the inbox connections of its own, and commit any statements that set them up")
        await self._configure()

        self._driver.stack.remember(None)  # The caller may have been started in an earlier block on this connection.
        block = self._block = _InboxBlock(self._driver, self._check)
        step: Callable[[Any], Awaitable[Any]] = uninterrupted if isinstance(self._driver, AsyncDriver) else resolved
        try:
            await step(block.begin({}))
            with block.remembered():
                yield
        except BaseException as error:
            if await step(block.end(error)):  # psycopg swallows its own Rollback.
                raise NotCommitted(ENDED) from None
            raise
        await step(block.end(None))

    async def run[T](self, call: Call[T]) -> T:
        with self._driver.translating_errors(call, self.schema):
            sql, values = statement(call.name, call.make_arguments(), self.schema, self._driver.style)
            return call.result(await self._driver.fetch(self._take_prefix() + sql, values))

    async def execute(self, sql: str) -> None:
        await self._driver.execute(self._take_prefix() + sql)

    async def finish(self, work: Work) -> None:
        self._has_worked = True
        await work(self.connection)

    def is_lost(self) -> bool:
        return self._driver.is_closed()

    async def release(self, *, discard: bool) -> None:
        try:
            if discard:
                await self._driver.disconnect()
            else:
                await self._restore.aclose()
        except Exception:  # A stray thread or task still uses it.
            with suppress(Exception):
                await self._driver.disconnect()
        finally:
            await resolved(self._put_back(self.connection))

    async def _configure(self) -> None:
        """With autocommit, the statements after a handler's ROLLBACK would commit one by one."""
        if getattr(self.connection, "autocommit", False):
            await self._set_autocommit(False)
            self._restore.push_async_callback(self._set_autocommit, True)

    def _take_prefix(self) -> str:
        prefix, self._prefix = self._prefix, ""
        return prefix

    async def _check(self) -> None:
        if self._has_worked:
            with explaining_failed_check():
                await self.execute(allow_commit(self.connection))

    async def _set_autocommit(self, value: bool) -> None:
        if isinstance(self._driver, AsyncDriver):
            await self.connection.set_autocommit(value)
        else:
            self.connection.autocommit = value


class _InboxBlock(Block):
    def __init__(self, driver: Driver, check: Callable[[], Awaitable[None]]) -> None:
        super().__init__(driver, is_exclusive=True)
        self._check = check

    async def _confirm(self) -> None:
        await self._driver.settle()
        self.check_complete()  # First, because the check may also commit.
        await self._check()
