"""psycopg2."""

from collections.abc import Callable, Generator
from contextlib import contextmanager, suppress
from typing import Any

from psycopg2 import ProgrammingError, extensions

from .._calls import only_value
from .block import Block
from .driver import SyncDriver


class Psycopg2(SyncDriver):
    style = "percent"

    def has_begun(self) -> bool:
        return bool(self.connection.info.transaction_status != extensions.TRANSACTION_STATUS_IDLE)

    def is_in_transaction(self) -> bool:
        # In a block, psycopg2 sends BEGIN only with the first statement.
        return self.has_begun() or not self.connection.autocommit or self.stack.top is not None

    async def fetch(self, sql: str, values: list[Any]) -> object:
        with self.connection.cursor() as cursor:
            cursor.execute(sql, values)
            return only_value(cursor.fetchone())

    async def execute(self, sql: str) -> None:
        with self.connection.cursor() as cursor:
            cursor.execute(sql)

    def own_block(self, block: Block, options: dict[str, Any]) -> Any:
        if options:
            raise TypeError("a transaction of psycopg2 has no options; use connection.set_session()")
        block.commits = self.stack.top is None
        if not block.commits:
            return self._savepoint()
        block.seems_open = self._watch_transaction()
        return self.connection

    def _watch_transaction(self) -> Callable[[], bool]:
        """psycopg2 allows commit() and rollback() in a block, and then silently begins another transaction.

        A named cursor becomes invalid at that moment. This one never reaches Postgres, because its statement is not even text.
        """
        if self.connection.autocommit:  # It allows no named cursor.
            return lambda: True
        cursor = extensions.cursor(self.connection, "outbox_client")
        no_statement: Any = object()

        def is_valid() -> bool:
            try:
                with suppress(TypeError):
                    cursor.execute(no_statement)
            except ProgrammingError:
                return False
            return True

        return is_valid

    @contextmanager
    def _savepoint(self) -> Generator[None]:
        with self.connection.cursor() as cursor:
            cursor.execute("SAVEPOINT outbox_client")
            try:
                yield
            except BaseException:
                if not self.connection.closed:
                    cursor.execute("ROLLBACK TO outbox_client; RELEASE outbox_client")
                raise
            cursor.execute("RELEASE outbox_client")


ADAPTERS = {extensions.connection: Psycopg2}
