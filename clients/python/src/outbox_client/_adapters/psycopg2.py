"""psycopg2."""

from collections.abc import Generator
from contextlib import contextmanager
from typing import Any

from psycopg2 import extensions

from .._wake import Waker
from .base import SyncAdapter, has_failed
from .block import Block, is_in_block, wake_after_block


class Psycopg2(SyncAdapter):
    style = "percent"
    how_to_begin = "with outbox.transaction(connection)"

    def is_in_transaction(self) -> bool:
        # In a block, psycopg2 sends BEGIN only with the first statement.
        if not self.connection.autocommit or is_in_block(self.connection):
            return True
        return bool(self.connection.info.transaction_status != extensions.TRANSACTION_STATUS_IDLE)

    def wake_after_commit(self, waker: Waker) -> None:
        wake_after_block(self.connection, waker)

    def fetch(self, sql: str, arguments: dict[str, Any]) -> str:
        with self.connection.cursor() as cursor:
            cursor.execute(sql, arguments)
            row = cursor.fetchone()
        # The connection's cursors may return dicts.
        (value,) = row.values() if isinstance(row, dict) else row
        return str(value)

    @contextmanager
    def transaction(self, **options: Any) -> Generator[None]:
        if options:
            raise TypeError("a transaction of psycopg2 has no options; use connection.set_session()")
        is_outermost = not is_in_block(self.connection)
        with Block(self.connection, commits=is_outermost) as block, self.connection if is_outermost else self._savepoint():
            yield
            block.succeeded = not has_failed(self.connection)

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
