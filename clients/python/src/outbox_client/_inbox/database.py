"""What an inbox needs from a database library. The methods are async, and a sync library's just never suspend."""

import sys
from collections.abc import Awaitable, Callable, Generator
from contextlib import AbstractAsyncContextManager, AbstractContextManager, contextmanager, nullcontext
from typing import Any

from .._calls import Call
from .._errors import NotCommitted, sqlstate_of
from .._statements import plain_sql

ABORTED = "the handler caught a database error, so its work was rolled back; to go on after an error, put that statement in a savepoint"
CAUGHT_INSIDE = "the handler caught an error inside a nested block, which then rolled back silently; catch it outside that block"
ENDED = "the handler ended the inbox's transaction; leave the commit and the rollback to the inbox"
OUTER_TRANSACTION = "a transaction is already open, so the message could be acknowledged before its commit"

Work = Callable[..., Awaitable[None]]  # Calls the handler with the given arguments, and then the message.


class Checkout:
    """A connection that is taken for one transaction."""

    schema: str
    connection: Any  # As its library's hooks name it
    driver_connection: Any  # Of psycopg or asyncpg
    is_in_test = False  # A test's transaction is open, so the inbox's is a savepoint.

    def transaction(self) -> AbstractAsyncContextManager[None]:
        """Opens the outermost transaction, or raises SetupError."""
        raise NotImplementedError

    async def run[T](self, call: Call[T]) -> T:
        raise NotImplementedError

    async def execute(self, sql: str) -> None:
        """Runs a statement without parameters or result."""
        raise NotImplementedError

    async def finish(self, work: Work) -> None:
        """Does the work, as the transaction's last step. This method or the transaction's end then runs `allow_commit`."""
        raise NotImplementedError

    def is_lost(self) -> bool:
        raise NotImplementedError

    async def release(self, *, discard: bool) -> None:
        raise NotImplementedError


class Database:
    """A source of connections."""

    is_async = False
    how_to_run_async = "use AsyncInbox, or a function that is not async"  # The advice if a sync inbox is given an async function

    async def check_out(self, timeout: float | None) -> Checkout:
        """The timeout is for a sync pool. Async code is cancelled instead."""
        raise NotImplementedError

    def n_idle(self) -> int:
        """At most this many more connections may be left from before a failover."""
        raise NotImplementedError

    async def close(self) -> None:
        """Closes the connections that the inbox owns."""

    def message_scope(self) -> AbstractContextManager[object]:
        """Encloses each message of a worker. Its threads must not share the caller's Flask app context, with its `g` and its session."""
        flask = sys.modules.get("flask")
        return flask.current_app.app_context() if flask and flask.has_app_context() else nullcontext()

    def end_thread(self) -> None:
        """Closes the connections that belong to a worker's thread."""

    def require_kind(self, *, is_async: bool) -> None:
        if is_async != self.is_async:
            raise TypeError("this database is async, so use AsyncInbox" if is_async else "this database is not async, so use Inbox")


def is_from(given: object, *libraries: str) -> bool:
    """Imports no library."""
    return any(parent.__module__.partition(".")[0] in libraries for parent in given.__class__.__mro__)


def allow_commit(driver_connection: Any) -> str:
    """Returns the SQL that checks the handler's transaction.

    psycopg 3 and 2 queue statements. A stray thread's could fail just after the check, and turn the COMMIT into a silent rollback.
    So both go in one request, and AND CHAIN leaves an empty transaction for the library to end. asyncpg refuses such a statement.
    """
    check = plain_sql("allow_commit")
    return f"{check}; COMMIT AND CHAIN" if is_from(driver_connection, "psycopg", "psycopg2") else check


@contextmanager
def explaining_failed_check() -> Generator[None]:
    try:
        yield
    except Exception as error:
        # The last two mean that a savepoint has gone with its transaction.
        if cause := {"25P02": ABORTED, "34000": ENDED, "3B001": ENDED, "25P01": ENDED}.get(sqlstate_of(error)):
            raise NotCommitted(cause) from None
        raise
