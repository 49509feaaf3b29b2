"""The inbox on one of Django's databases."""

import sys
from collections.abc import AsyncGenerator, Callable, Generator
from contextlib import asynccontextmanager, contextmanager, suppress
from datetime import timedelta
from typing import Any

from django.db import DEFAULT_DB_ALIAS, Error, connections, transaction

from .._adapters.django import Django, is_from_test
from .._calls import Call
from .._consumer import ReceivedMessage
from .._errors import NotCommitted, SetupError
from .._inbox import SyncCalls
from .._inbox.consumer import KEEP, MARGIN, Consumer, OnError
from .._inbox.database import ABORTED, CAUGHT_INSIDE, OUTER_TRANSACTION, Checkout, Database, Work, explaining_failed_check
from .._statements import plain_sql
from ._settings import schema

_CLOSED = "the handler closed its connection, as close_old_connections() does; call that outside the handler"


class Inbox(SyncCalls[Callable[[ReceivedMessage], object]]):
    """Handles each message once, in an outermost `atomic(using)`. The options are those of `outbox_client.Inbox`."""

    def __init__(
        self,
        consumer: str,
        *,
        using: str = DEFAULT_DB_ALIAS,
        keep: timedelta | None = KEEP,
        margin: timedelta = MARGIN,
        s3: Any = None,
        bucket: str | None = None,
        on_error: OnError | None = None,
    ) -> None:
        self._consumer = Consumer(_Alias(using), consumer, keep, margin, s3, bucket, on_error)


class _Alias(Database):
    how_to_run_async = "wrap the function in asgiref.sync.async_to_sync. Under asyncio.run, its queries would commit by themselves"

    def __init__(self, using: str) -> None:
        self._using = using

    async def check_out(self, timeout: float | None) -> Checkout:
        return _DjangoCheckout(connections[self._using])

    def n_idle(self) -> int:
        """After a failed rollback, Django takes the pool's next connection at once. So the pool doesn't count that one as available."""
        pool = getattr(connections[self._using], "pool", None)
        return int(pool.get_stats()["pool_size"]) if pool else 0

    @contextmanager
    def message_scope(self) -> Generator[None]:
        self._close_old_connections()
        try:
            yield
        finally:
            self._close_old_connections()

    def end_thread(self) -> None:
        with suppress(Error):
            connections.close_all()

    def _close_old_connections(self) -> None:
        """As around a request. But the inbox's own connection stays open unless it is a pool's, because the inbox reconnects by itself."""
        for connection in connections.all(initialized_only=True):
            if connection.alias != self._using or getattr(connection, "pool", None):
                with suppress(Error):
                    connection.close_if_unusable_or_obsolete()


class _DjangoCheckout(Checkout):
    def __init__(self, connection: Any) -> None:
        connection.ensure_connection()
        self.schema = schema(connection.alias)
        self.is_in_test = bool(connection.atomic_blocks) and is_from_test(connection.atomic_blocks[-1])
        self.connection = connection
        self.driver_connection = connection.connection  # Django may replace it after a failure.

    @asynccontextmanager
    async def transaction(self) -> AsyncGenerator[None]:
        if not self.is_in_test and (self.connection.in_atomic_block or not self.connection.get_autocommit()):
            raise SetupError(f"{OUTER_TRANSACTION}; call the inbox outside atomic() and ATOMIC_REQUESTS, with autocommit on")
        with transaction.atomic(self.connection.alias, durable=True):
            yield

    async def run[T](self, call: Call[T]) -> T:
        return Django(self.connection).run(call, self.schema)

    async def execute(self, sql: str) -> None:
        with self.connection.cursor() as cursor:
            cursor.execute(sql)

    async def finish(self, work: Work) -> None:
        depth, rollbacks = len(self.connection.atomic_blocks), _SilentRollbacks(self.connection)
        try:
            with self.connection.execute_wrapper(rollbacks):
                await work()
        except Error as error:
            if self.connection.closed_in_transaction:
                raise NotCommitted(_CLOSED) from error
            raise
        finally:
            # An unfinished generator can leave a block open. Django would then end that block in place of the inbox's.
            left_open = self.connection.atomic_blocks[depth:]
            for block in reversed(left_open):
                block.__exit__(NotCommitted, None, None)

        if self.connection.closed_in_transaction:
            raise NotCommitted(_CLOSED)
        if left_open:
            raise NotCommitted("the handler left an atomic block open")
        if rollbacks.has_seen_one:
            raise NotCommitted(CAUGHT_INSIDE)
        if self.connection.needs_rollback:
            raise NotCommitted(f"the transaction is marked for rollback. Usually {ABORTED}")
        with explaining_failed_check():
            await self.execute(plain_sql("allow_commit"))

    def is_lost(self) -> bool:
        return bool(getattr(self.driver_connection, "closed", False))

    async def release(self, *, discard: bool) -> None:
        if discard and not self.connection.in_atomic_block and self.connection.connection is self.driver_connection:
            with suppress(Exception):
                self.driver_connection.close()  # Otherwise Django's pool would keep it.
            self.connection.close()


class _SilentRollbacks:
    """Watches the handler's statements. If code catches an error inside its own `atomic`, that block rolls back and raises nothing."""

    def __init__(self, connection: Any) -> None:
        self.has_seen_one = False
        self._connection = connection
        self._callers_error = sys.exc_info()[1]
        self._depth_of_error, self._error_of_orm = 0, connection.rollback_exc

    def __call__[T](self, execute: Callable[..., T], sql: object, *arguments: object) -> T:
        depth = len(self._connection.atomic_blocks)
        if isinstance(sql, str) and sql.startswith("ROLLBACK TO SAVEPOINT"):
            # `save()` also marks the block after an error that never reached Postgres.
            follows_error = depth < self._depth_of_error or self._connection.rollback_exc is not self._error_of_orm
            self.has_seen_one |= follows_error and sys.exc_info()[1] is self._callers_error
            self._depth_of_error, self._error_of_orm = 0, self._connection.rollback_exc
        try:
            return execute(sql, *arguments)
        except Exception:
            self._depth_of_error = depth
            raise
