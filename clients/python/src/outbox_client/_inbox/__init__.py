"""`Inbox` and `AsyncInbox`: they handle each message once, in a transaction that they own."""

from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Any

from .._consumer import ReceivedMessage
from .._coroutines import run_now
from .._outbox import AsyncOutbox, Outbox
from .._schema import schema_name
from .batch import BatchResponse, Counts, LambdaContext
from .consumer import KEEP, MARGIN, TIMEOUT, Consumer, OnError
from .database import Database, is_from
from .delivery import HandleOutcome
from .handler import Handler
from .pools import driver_database
from .router import Handlers, Router
from .worker import work, work_async
from .worker.queue import OnDead
from .worker.supervisor import Stop, Worker

type _AsyncHandler[Tx] = Callable[[Tx, ReceivedMessage], Awaitable[object]]


class _Base:
    _is_async: bool

    def __init__(
        self,
        database: object,
        consumer: str,
        *,
        outbox: Outbox | AsyncOutbox | None = None,
        keep: timedelta | None = KEEP,
        margin: timedelta = MARGIN,
        s3: Any = None,
        bucket: str | None = None,
        on_error: OnError | None = None,
    ) -> None:
        """`database` is a driver's pool, a function that connects, or SQLAlchemy's sessionmaker. It doesn't connect yet.

        Each `consumer` name handles a message once, and remembers it for `keep`, or forever if that is None. `outbox` names the schema.
        Work stops `margin` before Lambda's deadline. `s3` and `bucket` are those of `read_message`.
        `on_error(error, record)` gets each failure whole, while the log hides its text.
        """
        schema = schema_name(None) if outbox is None else outbox._schema
        self._consumer = Consumer(_database_for(database, schema, self._is_async), consumer, keep, margin, s3, bucket, on_error)


class SyncCalls[H: Handler]:
    """What `Inbox` shares with Django's inbox. Only the arguments of their handlers differ."""

    _consumer: Consumer

    def handle(self, record: object, handler: Handlers[H], *, timeout: timedelta | None = TIMEOUT) -> HandleOutcome:
        """Returns only if the handler's work is committed, now or earlier, or the type is ignored. Otherwise it logs the cause and raises.

        `record` is what `read_message` takes or returns. After `timeout`, the work is rolled back. None is no limit.
        """
        return run_now(self._consumer.handle(record, Router(handler), timeout))

    def consume(
        self, event: object, context: LambdaContext | None, handler: Handlers[H], *, report_batch_item_failures: bool = False
    ) -> BatchResponse:
        """Handles Lambda's SQS event. If a message is unfinished, it raises BatchFailed, which must end the function.

        If the trigger has `ReportBatchItemFailures`, say so. The result then lists the unfinished records, and you must return it.
        """
        return run_now(self._consumer.consume(event, context, Router(handler), report_batch_item_failures))

    def consume_events(self, event: object, context: LambdaContext | None, handler: Handlers[H]) -> Counts:
        """Handles Lambda's event from a queue or a bus. If a message is unfinished, it raises BatchFailed, which must end the function."""
        return run_now(self._consumer.consume_events(event, context, Router(handler)))

    def work(
        self,
        queue_url: str,
        handler: Handlers[H],
        *,
        concurrency: int = 4,
        timeout: timedelta = TIMEOUT,
        sqs: Any = None,
        stop: Stop | None = None,
        on_dead: OnDead = "hold",
    ) -> None:
        """Polls an SQS queue and handles its messages, until SIGTERM arrives or the event `stop` is set. `sqs` is a boto3 client.

        Each handler runs in a thread. If a handler or an outage outlasts `timeout`, this raises, which must end the process.
        """
        work(Worker(self._consumer, queue_url, Router(handler), concurrency, timeout, sqs, stop, on_dead))


# With the default, `inbox = Inbox(...)` needs no annotation.
class Inbox[Tx = Any](_Base, SyncCalls[Callable[[Tx, ReceivedMessage], object]]):
    """The inbox for psycopg 3, psycopg2 and SQLAlchemy. Create it once. It serves all threads.

    A handler takes `(connection, message)`, and must do all its work on that connection or session before it returns.
    Each call takes one handler for all message types, or a mapping from types to handlers. Its key "*" stands for all other types.
    """

    _is_async = False

    def close(self) -> None:
        """Closes the idle connections that your function has opened. A pool or an engine stays open."""
        run_now(self._consumer.database.close())


class AsyncInbox[Tx = Any](_Base):
    """`Inbox` for asyncpg, and for the async classes of psycopg 3 and SQLAlchemy. It cancels a handler at the deadline."""

    _is_async = True

    async def handle(self, record: object, handler: Handlers[_AsyncHandler[Tx]], *, timeout: timedelta | None = TIMEOUT) -> HandleOutcome:
        """Returns only if the handler's work is committed, now or earlier, or the type is ignored. Otherwise it logs the cause and raises.

        `record` is what `read_message` takes or returns. After `timeout`, the work is rolled back. None is no limit.
        """
        return await self._consumer.handle(record, Router(handler), timeout)

    async def consume(
        self,
        event: object,
        context: LambdaContext | None,
        handler: Handlers[_AsyncHandler[Tx]],
        *,
        report_batch_item_failures: bool = False,
    ) -> BatchResponse:
        """Handles Lambda's SQS event. If a message is unfinished, it raises BatchFailed, which must end the function.

        If the trigger has `ReportBatchItemFailures`, say so. The result then lists the unfinished records, and you must return it.
        """
        return await self._consumer.consume(event, context, Router(handler), report_batch_item_failures)

    async def consume_events(self, event: object, context: LambdaContext | None, handler: Handlers[_AsyncHandler[Tx]]) -> Counts:
        """Handles Lambda's event from a queue or a bus. If a message is unfinished, it raises BatchFailed, which must end the function."""
        return await self._consumer.consume_events(event, context, Router(handler))

    async def work(
        self,
        queue_url: str,
        handler: Handlers[_AsyncHandler[Tx]],
        *,
        concurrency: int = 4,
        timeout: timedelta = TIMEOUT,
        sqs: Any = None,
        stop: Stop | None = None,
        on_dead: OnDead = "hold",
    ) -> None:
        """Polls an SQS queue and handles its messages, until SIGTERM arrives or the event `stop` is set. `sqs` is a boto3 client.

        If a handler or an outage outlasts `timeout`, this raises, which must end the process. Cancelling it stops it as SIGTERM does.
        """
        await work_async(Worker(self._consumer, queue_url, Router(handler), concurrency, timeout, sqs, stop, on_dead))

    async def close(self) -> None:
        """Closes the idle connections that your function has opened. A pool or an engine stays open."""
        await self._consumer.database.close()


def _database_for(given: object, schema: str, is_async: bool) -> Database:
    if is_from(given, "sqlalchemy"):
        from .sqlalchemy import Sessions

        return Sessions(given, schema, is_async=is_async)
    return driver_database(given, schema, is_async=is_async)
