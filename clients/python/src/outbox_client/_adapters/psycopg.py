"""psycopg 3, sync and async."""

from collections.abc import AsyncGenerator, Generator
from contextlib import asynccontextmanager, contextmanager
from typing import Any

from psycopg import AsyncConnection, AsyncRawCursor, Connection, RawCursor
from psycopg.pq import TransactionStatus
from psycopg.rows import scalar_row

from .._wake import Waker
from .base import Adapter, AsyncAdapter, SyncAdapter, has_failed
from .block import Block, wake_after_block


class _Shared(Adapter):
    how_to_begin = "with outbox.transaction(connection)"

    def __init__(self, connection: Any) -> None:
        self.connection = connection
        self.style = "dollar" if issubclass(connection.cursor_factory, (RawCursor, AsyncRawCursor)) else "percent"

    def is_in_transaction(self) -> bool:
        return not (self.connection.autocommit and self._is_idle())

    def wake_after_commit(self, waker: Waker) -> None:
        wake_after_block(self.connection, waker)

    def _is_idle(self) -> bool:
        status = self.connection.pgconn.transaction_status
        if status == TransactionStatus.ACTIVE and self.connection.autocommit:
            # A pipeline or another task has a statement running, which hides the status. psycopg counts its open blocks.
            return not getattr(self.connection, "_num_transactions", 0)
        return bool(status == TransactionStatus.IDLE)

    def _parameters(self, arguments: dict[str, Any]) -> object:
        return list(arguments.values()) if self.style == "dollar" else arguments


class Psycopg(_Shared, SyncAdapter):
    def fetch(self, sql: str, arguments: dict[str, Any]) -> str:
        with self.connection.cursor(row_factory=scalar_row) as cursor:
            return str(cursor.execute(sql, self._parameters(arguments)).fetchone())

    @contextmanager
    def transaction(self, **options: Any) -> Generator[None]:
        with Block(self.connection, commits=self._is_idle()) as block, self.connection.transaction(**options) as transaction:
            yield
            block.succeeded = not (transaction.force_rollback or has_failed(self.connection))


class AsyncPsycopg(_Shared, AsyncAdapter):
    async def fetch(self, sql: str, arguments: dict[str, Any]) -> str:
        async with self.connection.cursor(row_factory=scalar_row) as cursor:
            await cursor.execute(sql, self._parameters(arguments))
            return str(await cursor.fetchone())

    @asynccontextmanager
    async def transaction(self, **options: Any) -> AsyncGenerator[None]:
        with Block(self.connection, commits=self._is_idle()) as block:
            async with self.connection.transaction(**options) as transaction:
                yield
                block.succeeded = not (transaction.force_rollback or has_failed(self.connection))


ADAPTERS = {Connection: Psycopg, AsyncConnection: AsyncPsycopg}
