"""What the package needs from a database library. An adapter wraps a connection for one call."""

from collections.abc import Callable, Collection, Coroutine, Generator
from contextlib import AbstractAsyncContextManager, AbstractContextManager, contextmanager
from typing import Any, NoReturn

from .._calls import Call
from .._errors import NotInTransaction, raise_as_ours
from .._scopes import ENDED, Caller, Scope, Stack, current_caller
from .._statements import Style
from .._wake import Waker

_NO_BLOCK_NEEDED = "this library has a commit hook, so open the transaction as you always do"


class Adapter:
    style: Style

    def __init__(self, connection: Any) -> None:
        self.connection = connection

    def has_begun(self) -> bool:
        """Whether a transaction is open now."""
        raise NotImplementedError

    def is_in_transaction(self) -> bool:
        """Whether the next statement will be part of a transaction that the application ends."""
        return self.has_begun()

    def how_to_begin(self) -> str:
        raise NotImplementedError

    def how_to_install(self) -> str:
        return "run the migrations"

    def stray_messages(self, schema: str) -> tuple[Collection[int], str]:
        """For the test helpers: the ids of messages that were enqueued outside their data's transaction, and an explanation."""
        return (), ""

    def require_transaction[T](self, call: Call[T]) -> None:
        if call.needs_transaction and not self.is_in_transaction():
            raise NotInTransaction(f"call the outbox in the transaction that changes your data: {self.how_to_begin()}")

    @contextmanager
    def translating_errors[T](self, call: Call[T], schema: str) -> Generator[None]:
        """Put it around the call's own statement only, so that the application's errors stay as they are."""
        try:
            yield
        except Exception as error:
            raise_as_ours(error, call.role, schema, self.how_to_install())
            raise


class SyncAdapter(Adapter):
    def run[T](self, call: Call[T], schema: str, waker: Waker | None = None) -> T:
        raise NotImplementedError

    def transaction(self, **options: Any) -> AbstractContextManager[None]:
        raise TypeError(_NO_BLOCK_NEEDED)


class AsyncAdapter(Adapter):
    stack: Stack

    async def run_checked[T](self, call: Call[T], schema: str, waker: Waker | None, check: Callable[[], None]) -> T:
        """Runs the call. `check` raises if the connection is not in the caller's transaction, so nothing may suspend after it."""
        raise NotImplementedError

    def transaction(self, **options: Any) -> AbstractAsyncContextManager[None]:
        raise TypeError(_NO_BLOCK_NEEDED)

    async def run[T](self, call: Call[T], schema: str) -> T:
        """Runs a test helper's call, in whatever transaction is open."""
        return await self.run_checked(call, schema, None, lambda: None)

    def start[T](self, make_call: Callable[[], Call[T]], schema: str, waker: Waker | None = None) -> Coroutine[Any, Any, T]:
        """Ties a call to the transaction that is open now. Its coroutine may run much later, or never."""
        caller, had_begun = current_caller(), self.has_begun()
        try:
            scope = self.stack.meant_by(caller, has_transaction=had_begun)
        except NotInTransaction as refusal:
            return _raise(refusal)

        async def outbox_call() -> T:
            try:
                return await self.run_checked(make_call(), schema, waker, lambda: self._check(caller, scope, had_begun))
            except Exception:
                if scope and scope.root().state == "open":
                    scope.root().failed_tasks.append((current_caller(), scope))
                raise
            finally:
                if scope:
                    scope.root().calls.pop(coroutine, None)

        coroutine = outbox_call()
        if scope:
            scope.root().calls[coroutine] = scope
        return coroutine

    def _check(self, caller: Caller, scope: Scope | None, had_begun: bool) -> None:
        has_begun = self.has_begun()
        if (scope and scope.merged().state != "open") or (had_begun and not has_begun):
            raise NotInTransaction(ENDED)
        self.stack.check(caller, has_transaction=has_begun)


def has_failed(driver_connection: Any) -> bool:
    """Whether an error has aborted the transaction, so that COMMIT will roll it back. Only psycopg 3 and 2 say."""
    in_error = 3  # libpq's PQTRANS_INERROR
    return getattr(getattr(driver_connection, "info", None), "transaction_status", None) == in_error


async def _raise(error: Exception) -> NoReturn:
    raise error
