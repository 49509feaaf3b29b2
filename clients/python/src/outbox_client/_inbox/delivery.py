"""One message's transaction, whatever the library.

BEGIN -> receive_for -> first time: handler -> allow_commit -> COMMIT
                        duplicate:  COMMIT, of nothing
         any failure:               ROLLBACK
"""

import asyncio
import math
import time
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from random import SystemRandom
from typing import Literal

from .._adapters import watch_other_connections
from .._calls import Call
from .._consumer import ReceivedMessage
from .._errors import RECEIVED_AGAIN, NotCommitted, SetupError, is_forbidden_commit, sqlstate_of
from .._handling import Handling, being_handled
from .._scopes import current_caller
from .._statements import plain_sql
from .database import ENDED, Checkout, Database
from .deadline import Deadline
from .handler import Handler, call_handler
from .keepalive import noticing_silence

HandleOutcome = Literal["handled", "duplicate", "ignored"]

# The server has become a replica, has ended the session, or is shutting down.
_STATES_OF_LOST_CONNECTION = ("25006", "25P03", "25P04", "57P", "08")
_STATES_TO_RETRY = ("40001", "40P01")  # A serialization failure and a deadlock
# Another delivery of the same message holds its row, or has just committed it.
_STATES_OF_CONFLICT = ("55P03", "57014", *_STATES_TO_RETRY)
_RETRY_PAUSES = (0.02, 0.04, 0.08, 0.16)  # At most, in seconds
_MOST_MILLISECONDS = 2**31 - 1


class _Undo(Exception):
    pass


class Delivery:
    """After a failure, its fields say how far it got."""

    def __init__(self, database: Database, deadline: Deadline, *, may_reconnect: bool = True, starts_when_connected: bool = False) -> None:
        """With `starts_when_connected`, a wait for the pool takes none of the handler's time."""
        self.deadline = deadline
        self.stage: Literal["reading", "connecting", "recording", "handling"] = "reading"
        self.connecting_since = 0.0
        self.message: ReceivedMessage | None = None
        self.has_lost_connection = False
        self.is_in_test = False
        self.is_retry = False  # A worker tries the same delivery of SQS again.
        self.is_retried_if_lost = False
        self._has_handler_returned = False
        self._database = database
        self._may_reconnect = may_reconnect
        self._starts_when_connected = starts_when_connected

    def is_outage(self, error: Exception) -> bool:
        """Whether any other message would have failed too."""
        return self.stage == "connecting" or (self.stage == "recording" and sqlstate_of(error) not in _STATES_OF_CONFLICT)

    def will_be_retried(self) -> bool:
        """A restart looks the same as a message that kills its connection each time. So a worker tries a few times."""
        return self.is_retried_if_lost and self.has_lost_connection and not self.deadline.has_passed()

    async def handle(self, receive: Call[str], message: ReceivedMessage, handler: Handler) -> HandleOutcome:
        """Retries in place. Back in the queue, messages that have collided would come again together, and collide again."""
        pauses, late_errors = iter(_RETRY_PAUSES), list[Exception]()
        while True:
            self._has_handler_returned = False
            try:
                outcome = await self._reconnecting(lambda: self._attempt(receive, message, handler))
                break
            except Exception as error:
                if self._has_handler_returned:
                    late_errors.append(error)
                most = next(pauses, None)
                if most is None or sqlstate_of(error) not in _STATES_TO_RETRY or self.is_in_test or self.deadline.is_overdue(-most):
                    raise
            pause = SystemRandom().uniform(0, most)
            await asyncio.sleep(pause) if self._database.is_async else time.sleep(pause)
        if late_errors and outcome == "duplicate":  # It came after the commit, as from one of Django's hooks.
            self.stage = "handling"
            raise late_errors[-1]
        return outcome

    async def probe(self, receive: Call[str]) -> None:
        """Raises unless a message could be recorded now."""
        with suppress(_Undo):
            async with self._connection() as (checkout, _), checkout.transaction():
                await checkout.run(replace(receive, arguments=receive.make_arguments() | self._limits(checkout)))
                raise _Undo

    async def run_alone[T](self, call: Call[T]) -> T:
        """Runs one of the inbox's own statements, in a transaction without a handler."""

        async def attempt() -> T:
            async with self._connection() as (checkout, _), checkout.transaction():
                # RDS Proxy pins a connection after a SET.
                if not checkout.is_in_test and await checkout.run(Call("isolation_level", {}, str)) != "read committed":
                    await checkout.execute(plain_sql("read_committed"))
                if limits := self._limits(checkout):
                    await checkout.run(Call("limit_time", limits, str, role="outbox_consumer"))
                return await checkout.run(call)

        return await self._reconnecting(attempt)

    async def _reconnecting[T](self, attempt: Callable[[], Awaitable[T]]) -> T:
        """A connection may have died while it was idle. That shows before the handler runs, so it is safe to try the next one."""
        retries_left = None if self._may_reconnect else 0
        while True:
            try:
                return await attempt()
            except Exception:
                if self.stage != "recording" or not self.has_lost_connection or retries_left == 0 or self.deadline.has_passed():
                    raise
                retries_left = self._database.n_idle() if retries_left is None else retries_left - 1

    async def _attempt(self, receive: Call[str], message: ReceivedMessage, handler: Handler) -> HandleOutcome:
        async def work(*connection: object) -> None:
            self.deadline.check()
            watch_other_connections()
            self.stage, handling.is_running = "handling", True
            try:
                await call_handler(handler, *connection, message, database=self._database)
            except Exception as error:
                handling.check()
                if is_forbidden_commit(error):
                    raise NotCommitted(ENDED) from error
                if sqlstate_of(error) == "OB004":
                    raise SetupError(RECEIVED_AGAIN) from error
                raise
            finally:
                handling.is_running = False
            handling.check()
            self.deadline.check()
            self._has_handler_returned = True

        async with self._connection() as (checkout, handling), checkout.transaction():
            self.is_in_test, row = checkout.is_in_test, receive.make_arguments()
            handling.database_id = await checkout.run(replace(receive, arguments=row | self._limits(checkout)))
            if not handling.database_id:
                return "duplicate"
            handling.row, handling.finisher = row, current_caller()
            try:
                await checkout.finish(work)
            finally:
                handling.row, handling.finisher = {}, None
        return "handled"

    @asynccontextmanager
    async def _connection(self) -> AsyncGenerator[tuple[Checkout, Handling]]:
        self.connecting_since = time.monotonic()
        self.stage, self.has_lost_connection = "connecting", False
        checkout = await self._database.check_out(self.deadline.seconds_left())
        if self._starts_when_connected:
            self.deadline.restart()
        self.stage, handling = "recording", Handling(checkout.connection)
        token = being_handled.set(handling)  # From the start, because a handler may call a second inbox, which commits once too.
        try:
            with noticing_silence(checkout.driver_connection):
                yield checkout, handling
        except BaseException as error:
            is_interrupted = not isinstance(error, Exception)  # A statement may still be running.
            self.has_lost_connection = is_interrupted or checkout.is_lost() or _shows_lost_connection(error)
            raise
        finally:
            being_handled.reset(token)
            with suppress(Exception):  # The transaction has ended, so this can't change its outcome.
                await checkout.release(discard=self.has_lost_connection)

    def _limits(self, checkout: Checkout) -> dict[str, str]:
        seconds = self.deadline.seconds_left()
        if seconds is None or checkout.is_in_test:  # The limits would last for the rest of a test.
            return {}
        left = min(max(math.ceil(seconds * 1000), 2), _MOST_MILLISECONDS)  # Zero is no limit.
        return {"left": str(left), "half": str(left // 2)}  # A duplicate that waits for a lock must leave time for the other messages.


def _shows_lost_connection(error: BaseException) -> bool:
    """asyncpg raises `InternalClientError` if it has read the server's last error, but not yet the end of the connection."""
    is_half_closed = type(getattr(error, "orig", error)).__name__ == "InternalClientError"
    return is_half_closed or sqlstate_of(error).startswith(_STATES_OF_LOST_CONNECTION)
