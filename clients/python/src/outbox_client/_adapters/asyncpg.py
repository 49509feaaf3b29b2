"""asyncpg."""

from typing import Any

from asyncpg import Connection, InterfaceError
from asyncpg.pool import PoolConnectionProxy

from .block import Block
from .driver import AsyncDriver


class Asyncpg(AsyncDriver):
    style = "dollar"

    def has_begun(self) -> bool:
        # A connection that is closed, or back in its pool, goes on to raise asyncpg's own error.
        try:
            return bool(self.connection.is_in_transaction() or self.connection.is_closed())
        except InterfaceError:
            return True

    def may_commit_alone(self) -> bool:
        return False  # asyncpg refuses a statement while another one runs.

    async def fetch(self, sql: str, values: list[Any]) -> object:
        return await self.connection.fetchval(sql, *values)

    async def execute(self, sql: str) -> None:
        await self.connection.execute(sql)

    def is_closed(self) -> bool:
        try:
            return bool(self.connection.is_closed())
        except InterfaceError:  # The pool takes a lost connection back at once.
            return True

    def own_block(self, block: Block, options: dict[str, Any]) -> Any:
        block.commits = not self.has_begun()
        return self.connection.transaction(**options)

    async def disconnect(self) -> None:
        self.connection.terminate()


ADAPTERS = {Connection: Asyncpg, PoolConnectionProxy: Asyncpg}
