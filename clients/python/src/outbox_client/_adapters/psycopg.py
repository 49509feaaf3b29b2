"""psycopg 3, sync and async."""

import asyncio
from collections.abc import AsyncGenerator, Generator
from contextlib import asynccontextmanager, contextmanager
from typing import Any

from psycopg import AsyncConnection, AsyncRawCursor, Connection, RawCursor
from psycopg.pq import TransactionStatus
from psycopg.rows import scalar_row

from .._coroutines import resolved
from .._errors import NotCommitted, SetupError
from .block import ABORTED, Block
from .driver import AsyncDriver, Driver, SyncDriver
from .psycopg_pools import follow_checkouts

_BEGUN_BY_ITSELF = (
    "psycopg has begun a transaction for an earlier statement, so this block would be only a savepoint, and commit nothing. "
    "Connect with autocommit=True, move that statement into the block, or call commit() before the block"
)


class _Shared(Driver):
    def __init__(self, connection: Any) -> None:
        super().__init__(connection)
        self.style = "dollar" if issubclass(connection.cursor_factory, (RawCursor, AsyncRawCursor)) else "percent"

    def new_block(self) -> Block:
        follow_checkouts()
        return super().new_block()

    def has_begun(self) -> bool:
        # A running statement hides the status. It counts as a transaction here, and Postgres then decides.
        return bool(self.connection.pgconn.transaction_status != TransactionStatus.IDLE)

    def is_in_transaction(self) -> bool:
        return self.has_begun() or not self.connection.autocommit

    async def fetch(self, sql: str, values: list[Any]) -> object:
        cursor = self.connection.cursor(row_factory=scalar_row)
        await resolved(cursor.execute(sql, values))
        return await resolved(cursor.fetchone())

    async def execute(self, sql: str) -> None:
        await resolved(self.connection.execute(sql, prepare=False))

    def _new_transaction(self, block: Block, options: dict[str, Any]) -> Any:
        connection, block.commits = self.connection, not self.has_begun()
        is_explicit = connection.autocommit or connection._num_transactions or connection._tpc  # No public field shows a block.
        if not (block.commits or is_explicit or connection.closed):
            raise SetupError(_BEGUN_BY_ITSELF)
        return connection.transaction(**options)

    def _is_in_pipeline(self) -> bool:
        return not self.connection.closed and bool(self.connection.pgconn.pipeline_status)


class Psycopg(_Shared, SyncDriver):
    async def settle(self) -> None:
        if self._is_in_pipeline():
            with self.connection.pipeline():  # A nested pipeline syncs.
                pass

    @contextmanager
    def own_block(self, block: Block, options: dict[str, Any]) -> Generator[None]:
        with self._new_transaction(block, options) as transaction:
            block.commits, block.is_dry_run = block.commits or not transaction.savepoint_name, transaction.force_rollback
            yield


class AsyncPsycopg(_Shared, AsyncDriver):
    async def settle(self) -> None:
        if self._is_in_pipeline():
            async with self.connection.pipeline():  # A nested pipeline syncs.
                pass

    @asynccontextmanager
    async def own_block(self, block: Block, options: dict[str, Any]) -> AsyncGenerator[None]:
        async with self._new_transaction(block, options) as transaction:
            block.commits, block.is_dry_run = block.commits or not transaction.savepoint_name, transaction.force_rollback
            yield
            if block.commits and not block.is_dry_run and self.has_begun() and await self._may_be_overtaken():
                await self._commit()

    async def _may_be_overtaken(self) -> bool:
        """Whether another task's statement can run before the COMMIT. Taking a lock that nobody else wants never suspends."""
        turns: list[None] = []
        asyncio.get_running_loop().call_soon(turns.append, None)
        async with self.connection.lock:
            return bool(turns) or self._is_in_pipeline()

    async def _commit(self) -> None:
        """That statement may fail, so read the answer, which psycopg's block discards.

        AND CHAIN leaves an empty transaction for that block to end.
        """
        cursor = await self.connection.execute("COMMIT AND CHAIN", prepare=False)
        await self.settle()
        if cursor.statusmessage != "COMMIT":
            raise NotCommitted(ABORTED)


ADAPTERS = {Connection: Psycopg, AsyncConnection: AsyncPsycopg}
