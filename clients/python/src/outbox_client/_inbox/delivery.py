"""One message's transaction, whatever the library.

BEGIN -> receive_for -> first time: handler -> allow_commit -> COMMIT
                        duplicate:  COMMIT, of nothing
         any failure:               ROLLBACK
"""

import math
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, suppress
from typing import Literal

from .._calls import Call, being_handled
from .._consumer import ReceivedMessage
from .._errors import RECEIVED_AGAIN, NotCommitted, SetupError, is_forbidden_commit, sqlstate_of
from .database import ENDED, Checkout, Database, plain_sql
from .deadline import Deadline
from .handler import Handler, call_handler

HandleOutcome = Literal["handled", "duplicate"]

# The server has become a replica, has ended the session, or is shutting down.
_STATES_OF_LOST_CONNECTION = ("25006", "25P03", "25P04", "57P", "08")
_MOST_MILLISECONDS = 2**31 - 1


class Delivery:
    """After a failure, its fields say how far it got."""

    def __init__(self, database: Database, deadline: Deadline, *, may_reconnect: bool = True) -> None:
        self.deadline = deadline
        self.stage: Literal["reading", "connecting", "recording", "handling"] = "reading"
        self.message_id: str | None = None
        self.has_lost_connection = False
        self.is_in_test = False
        self._database = database
        self._may_reconnect = may_reconnect

    async def handle(self, receive: Call[bool], message: ReceivedMessage, handler: Handler) -> HandleOutcome:
        """A connection may have died while it was idle. That shows before the handler runs, so it is safe to try the next one."""
        retries_left = None if self._may_reconnect else 0
        while True:
            try:
                return await self._attempt(receive, message, handler)
            except Exception:
                if self.stage != "recording" or not self.has_lost_connection or retries_left == 0 or self.deadline.has_passed():
                    raise
                retries_left = self._database.n_idle() if retries_left is None else retries_left - 1

    async def clean(self) -> None:
        async with self._connection() as checkout, checkout.transaction():
            if await checkout.run(Call("isolation_level", {}, str)) != "read committed":  # RDS Proxy pins a connection after a SET.
                await checkout.execute(plain_sql("read_committed"))
            await self._limit_time(checkout)
            await checkout.run(Call("purge_inbox", {}, int, r"\d+", role="outbox_consumer"))

    async def _attempt(self, receive: Call[bool], message: ReceivedMessage, handler: Handler) -> HandleOutcome:
        async def work(*connection: object) -> None:
            self.deadline.check()
            self.stage = "handling"
            token = being_handled.set(receive.make_arguments())
            try:
                await call_handler(handler, *connection, message, database=self._database)
            except Exception as error:
                if is_forbidden_commit(error):
                    raise NotCommitted(ENDED) from error
                if sqlstate_of(error) == "OB004":
                    raise SetupError(RECEIVED_AGAIN) from error
                raise
            finally:
                being_handled.reset(token)
            self.deadline.check()

        async with self._connection() as checkout, checkout.transaction():
            self.is_in_test = checkout.is_in_test
            await self._limit_time(checkout)
            if not await checkout.run(receive):
                return "duplicate"
            await checkout.finish(work)
        return "handled"

    @asynccontextmanager
    async def _connection(self) -> AsyncGenerator[Checkout]:
        self.stage, self.has_lost_connection = "connecting", False
        checkout = await self._database.check_out(self.deadline.seconds_left())
        self.stage = "recording"
        try:
            yield checkout
        except BaseException as error:
            is_interrupted = not isinstance(error, Exception)  # A statement may still be running.
            self.has_lost_connection = is_interrupted or checkout.is_lost() or sqlstate_of(error).startswith(_STATES_OF_LOST_CONNECTION)
            raise
        finally:
            with suppress(Exception):  # The transaction has ended, so this can't change its outcome.
                await checkout.release(discard=self.has_lost_connection)

    async def _limit_time(self, checkout: Checkout) -> None:
        seconds = self.deadline.seconds_left()
        if seconds is not None and not checkout.is_in_test:  # The limits would last for the rest of a test.
            left = min(max(math.ceil(seconds * 1000), 2), _MOST_MILLISECONDS)  # Zero is no limit.
            # A duplicate that waits for a lock must leave time for the other messages.
            limits = {"left": str(left), "half": str(left // 2)}
            await checkout.run(Call("limit_time", limits, str, role="outbox_consumer"))
