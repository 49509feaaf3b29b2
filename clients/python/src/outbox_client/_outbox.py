"""`Outbox` and `AsyncOutbox`: they build each call, and give it to the adapter of the connection."""

import os
from collections.abc import Callable, Coroutine, Iterable
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from copy import copy
from datetime import datetime
from inspect import markcoroutinefunction
from typing import Any, Self, Unpack
from uuid import UUID

from . import _calls
from ._adapters import async_adapter_for, follow_transactions, sync_adapter_for
from ._calls import CancelOutcome, RescheduleOutcome
from ._connections import AsyncConnection, SyncConnection
from ._consumer import ReceivedMessage
from ._message import Key, Message, Options
from ._schema import schema_name
from ._wake import Waker, sender_for


class _Base:
    def __init__(self, *, schema: str | None = None, source: str | None = None, wake_queue_url: str | None = None, sqs: Any = None) -> None:
        """The defaults are the variables OUTBOX_SCHEMA, OUTBOX_SOURCE and OUTBOX_WAKE_QUEUE_URL.

        `source` is this outbox's name, if the relay serves many. `sqs` is a boto3 client of your own for the wakes.
        """
        self._schema = schema_name(schema)
        url = os.environ.get("OUTBOX_WAKE_QUEUE_URL") if wake_queue_url is None else wake_queue_url
        source = os.environ.get("OUTBOX_SOURCE", "") if source is None else source
        self._waker = Waker(sender_for(url, sqs)) if url else None
        if self._waker and source != "":
            self._waker = self._waker.for_source(source)
        follow_transactions()

    def for_source(self, source: Key, *, schema: str | None = None) -> Self:
        """The outbox of one tenant, in `schema` or else in this outbox's. It shares the SQS client, so make one for each request.

        With an invalid name it still enqueues, but logs a warning instead of waking the relay.
        """
        outbox = copy(self)
        outbox._schema = self._schema if schema is None else schema_name(schema)
        outbox._waker = self._waker.for_source(source) if self._waker else None
        return outbox

    def wake(self) -> None:
        """Wakes the relay after a commit that this package can't see. It returns at once and never fails."""
        if self._waker:
            self._waker.wake()


class Outbox(_Base):
    """The outbox for psycopg 3, psycopg2 and SQLAlchemy. It holds no connection, so one object serves all threads.

    Each method takes your connection or session, and raises NotInTransaction unless that is in a transaction.
    """

    def enqueue(self, connection: SyncConnection, destination: str, message_type: str, payload: object, **options: Unpack[Options]) -> int:
        """Enqueues a message and returns its row id. A `str` or `bytes` payload arrives as it is, and any other becomes JSON."""
        call = _calls.enqueue(Message(destination, message_type, payload, **options))
        return sync_adapter_for(connection).run(call, self._schema, self._waker)

    def enqueue_many(self, connection: SyncConnection, messages: Iterable[Message]) -> list[int]:
        """Enqueues all messages in one statement, and returns their row ids in the same order."""
        call = _calls.enqueue_many(messages)
        return sync_adapter_for(connection).run(call, self._schema, self._waker)

    def cancel(
        self, connection: SyncConnection, id: int | None = None, *, destination: str | None = None, message_id: UUID | str | None = None
    ) -> CancelOutcome:
        """Deletes a message, unless a relay has claimed it. Pass its row id, or its destination and message id."""
        call = _calls.cancel(id, destination, message_id)
        return sync_adapter_for(connection).run(call, self._schema, self._waker)

    def reschedule(
        self,
        connection: SyncConnection,
        id: int | None = None,
        *,
        destination: str | None = None,
        message_id: UUID | str | None = None,
        available_at: datetime | None,
    ) -> RescheduleOutcome:
        """Changes when a message is due, unless a relay has claimed it. `None` means now."""
        call = _calls.reschedule(id, destination, message_id, available_at)
        return sync_adapter_for(connection).run(call, self._schema, self._waker)

    def receive(self, connection: SyncConnection, consumer: str, message: ReceivedMessage | UUID | str) -> bool:
        """Returns True the first time that this consumer sees the message. Do the work in the same transaction.

        Pass what `read_message` returned, or its `inbox_id`.
        """
        call = _calls.receive(consumer, message)
        return sync_adapter_for(connection).run(call, self._schema, self._waker)

    def transaction(self, connection: SyncConnection, **options: Any) -> AbstractContextManager[None]:
        """A transaction block for psycopg 3 and 2. It commits and wakes the relay, or else raises. A nested one is a savepoint."""
        return sync_adapter_for(connection).transaction(**options)


class AsyncOutbox(_Base):
    """`Outbox` for asyncpg, and for the async classes of psycopg 3 and SQLAlchemy.

    A call belongs to the transaction that is open when you make it, so await it before that transaction ends.
    """

    @markcoroutinefunction
    def enqueue(
        self, connection: AsyncConnection, destination: str, message_type: str, payload: object, **options: Unpack[Options]
    ) -> Coroutine[Any, Any, int]:
        """Enqueues a message and returns its row id. A `str` or `bytes` payload arrives as it is, and any other becomes JSON."""
        return self._start(connection, lambda: _calls.enqueue(Message(destination, message_type, payload, **options)))

    @markcoroutinefunction
    def enqueue_many(self, connection: AsyncConnection, messages: Iterable[Message]) -> Coroutine[Any, Any, list[int]]:
        """Enqueues all messages in one statement, and returns their row ids in the same order."""
        return self._start(connection, lambda: _calls.enqueue_many(messages))

    @markcoroutinefunction
    def cancel(
        self, connection: AsyncConnection, id: int | None = None, *, destination: str | None = None, message_id: UUID | str | None = None
    ) -> Coroutine[Any, Any, CancelOutcome]:
        """Deletes a message, unless a relay has claimed it. Pass its row id, or its destination and message id."""
        return self._start(connection, lambda: _calls.cancel(id, destination, message_id))

    @markcoroutinefunction
    def reschedule(
        self,
        connection: AsyncConnection,
        id: int | None = None,
        *,
        destination: str | None = None,
        message_id: UUID | str | None = None,
        available_at: datetime | None,
    ) -> Coroutine[Any, Any, RescheduleOutcome]:
        """Changes when a message is due, unless a relay has claimed it. `None` means now."""
        return self._start(connection, lambda: _calls.reschedule(id, destination, message_id, available_at))

    @markcoroutinefunction
    def receive(self, connection: AsyncConnection, consumer: str, message: ReceivedMessage | UUID | str) -> Coroutine[Any, Any, bool]:
        """Returns True the first time that this consumer sees the message. Do the work in the same transaction.

        Pass what `read_message` returned, or its `inbox_id`.
        """
        return self._start(connection, lambda: _calls.receive(consumer, message))

    def transaction(self, connection: AsyncConnection, **options: Any) -> AbstractAsyncContextManager[None]:
        """A transaction block for asyncpg and psycopg 3. It commits and wakes the relay, or else raises. A nested one is a savepoint."""
        return async_adapter_for(connection).transaction(**options)

    def _start[T](self, connection: AsyncConnection, make_call: Callable[[], _calls.Call[T]]) -> Coroutine[Any, Any, T]:
        return async_adapter_for(connection).start(make_call, self._schema, self._waker)
