"""What the package needs from a database library. An adapter wraps a connection for one call."""

from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import Any, TypeVar

from .._calls import Call
from .._errors import NotInTransaction, raise_as_ours
from .._statements import Style, statement
from .._wake import Waker

T = TypeVar("T")

_NO_BLOCK_NEEDED = "this library has a commit hook, so open the transaction as you always do"


class Adapter:
    style: Style
    how_to_begin: str

    def __init__(self, connection: Any) -> None:
        self.connection = connection

    def is_in_transaction(self) -> bool:
        """Whether the next statement will be part of a transaction that the application ends."""
        raise NotImplementedError

    def wake_after_commit(self, waker: Waker) -> None:
        raise NotImplementedError

    def how_to_install(self) -> str:
        return "run the migrations"

    def _begin(self, call: Call[T], schema: str) -> str:
        if call.needs_transaction and not self.is_in_transaction():
            raise NotInTransaction(f"call the outbox in the transaction that changes your data: {self.how_to_begin}")
        return statement(call.name, tuple(call.arguments), schema, self.style)

    def _finish(self, call: Call[T], text: str, waker: Waker | None) -> T:
        result = call.read(text)
        if waker and call.needs_wake(result):
            self.wake_after_commit(waker)
        return result


class SyncAdapter(Adapter):
    def fetch(self, sql: str, arguments: dict[str, Any]) -> str:
        """Runs the statement, and returns its only value."""
        raise NotImplementedError

    def transaction(self, **options: Any) -> AbstractContextManager[None]:
        raise TypeError(_NO_BLOCK_NEEDED)

    def run(self, call: Call[T], schema: str, waker: Waker | None = None) -> T:
        sql = self._begin(call, schema)
        try:
            text = self.fetch(sql, call.arguments)
        except Exception as error:
            raise_as_ours(error, call.role, self.how_to_install())
            raise
        return self._finish(call, text, waker)


class AsyncAdapter(Adapter):
    async def fetch(self, sql: str, arguments: dict[str, Any]) -> str:
        """Runs the statement, and returns its only value."""
        raise NotImplementedError

    def transaction(self, **options: Any) -> AbstractAsyncContextManager[None]:
        raise TypeError(_NO_BLOCK_NEEDED)

    async def run(self, call: Call[T], schema: str, waker: Waker | None = None) -> T:
        sql = self._begin(call, schema)
        try:
            text = await self.fetch(sql, call.arguments)
        except Exception as error:
            raise_as_ours(error, call.role, self.how_to_install())
            raise
        return self._finish(call, text, waker)


def has_failed(driver_connection: Any) -> bool:
    """Whether an error has aborted the transaction, so that COMMIT will roll it back. asyncpg doesn't say."""
    in_error = 3  # libpq's PQTRANS_INERROR
    return hasattr(driver_connection, "info") and driver_connection.info.transaction_status == in_error
