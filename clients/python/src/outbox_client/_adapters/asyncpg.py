"""asyncpg."""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from typing import Any

from asyncpg import Connection
from asyncpg.pool import PoolConnectionProxy

from .._wake import Waker
from .base import AsyncAdapter
from .block import Block, wake_after_block


class Asyncpg(AsyncAdapter):
    style = "dollar"
    how_to_begin = "async with outbox.transaction(connection)"

    def is_in_transaction(self) -> bool:
        # A closed connection goes on to raise asyncpg's own error.
        return bool(self.connection.is_in_transaction() or self.connection.is_closed())

    def wake_after_commit(self, waker: Waker) -> None:
        wake_after_block(self.connection, waker)

    async def fetch(self, sql: str, arguments: dict[str, Any]) -> str:
        return str(await self.connection.fetchval(sql, *arguments.values()))

    @asynccontextmanager
    async def transaction(self, **options: Any) -> AsyncGenerator[None]:
        with Block(self.connection, commits=not self.is_in_transaction()) as block:
            async with self.connection.transaction(**options):
                yield
                block.succeeded = True


ADAPTERS = {Connection: Asyncpg, PoolConnectionProxy: Asyncpg}
