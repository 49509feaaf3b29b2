"""What every inbox does around a message's transaction: reading the record, reporting failures, cleaning, and Lambda's batches."""

import asyncio
import inspect
import logging
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from random import SystemRandom
from typing import Any
from uuid import uuid4

from .. import _calls
from .._adapters import watch_other_connections
from .._consumer import ReceivedMessage, read_message
from .._coroutines import resolved
from .._wake import flush
from . import logs
from .batch import BatchResponse, Counts, Item, LambdaContext, items_of_queue, items_of_queue_or_bus, require_finished
from .database import Database, is_from
from .deadline import Deadline, seconds_of
from .delivery import Delivery, HandleOutcome
from .failures import Subject, n_deliveries
from .router import Router, ignore
from .trace import in_trace_of

KEEP = timedelta(days=70)
MARGIN = timedelta(seconds=2)
TIMEOUT = timedelta(minutes=5)

OnError = Callable[[Exception, Any], object]

_MESSAGES_PER_CLEANING = 100
_CLEANING_SECONDS = 1
_NOTING_SECONDS = 1
_FLUSH_SECONDS = 2
_PURGE = _calls.Call("purge_inbox", {}, int, r"\d+", role="outbox_consumer")
SUSPECT_DELIVERY = 3  # A crash records nothing. So from this delivery on, a message is recorded before it is tried.
_random = SystemRandom()  # Forked workers would all get the same counter or seed.


@dataclass
class Consumer:
    database: Database
    name: str
    keep: timedelta | None
    margin: timedelta
    s3: Any
    bucket: str | None
    on_error: OnError | None

    def __post_init__(self) -> None:
        if not isinstance(self.name, str) or not self.name.strip():
            raise ValueError('consumer must be a name, such as "billing"')
        if self.keep is not None and not (isinstance(self.keep, timedelta) and self.keep > timedelta(0)):
            raise ValueError("keep must be a positive timedelta, or None to keep the rows forever")
        if not isinstance(self.margin, timedelta) or self.margin < timedelta(0):
            raise ValueError("margin must be a timedelta of zero or more")
        if self.on_error is not None and not callable(self.on_error):
            raise TypeError("on_error must be a function that takes (error, record)")
        if inspect.iscoroutinefunction(self.on_error) and not self.database.is_async:
            raise TypeError(f"this inbox can't await on_error; {self.database.how_to_run_async}")

        watch_other_connections()
        self._has_handled = False
        self._n_cleanings_due = 0

    async def handle(self, record: object, router: Router, timeout: timedelta | None) -> HandleOutcome:
        deadline = Deadline(None if timeout is None else seconds_of(timeout), self.margin.total_seconds() / 3)
        outcome = await self.deliver(Delivery(self.database, deadline), record, router)
        await self.clean_if_due(deadline)
        return outcome

    async def probe(self, deadline: Deadline) -> None:
        await self._within(deadline, Delivery(self.database, deadline).probe(_calls.receive_for(self.name, uuid4(), self.keep)))

    async def consume(self, event: object, context: LambdaContext | None, router: Router, reports_failures: bool) -> BatchResponse:
        items = items_of_queue(event)
        counts = await self._run_batch(items, context, router)
        if reports_failures is not True:  # A function can't see its trigger, and a text such as "false" must not count.
            require_finished(items, counts)
        return {"batchItemFailures": [{"itemIdentifier": item.record["messageId"]} for item in items if not item.is_done]}

    async def consume_events(self, event: object, context: LambdaContext | None, router: Router) -> Counts:
        items = items_of_queue_or_bus(event)
        counts = await self._run_batch(items, context, router)
        require_finished(items, counts)
        return counts

    async def _run_batch(self, items: list[Item], context: LambdaContext | None, router: Router) -> Counts:
        deadline, counts, held_groups = self._deadline_of(context), Counts(), set()
        for item in items:
            if deadline.has_passed():
                logs.write(logging.WARNING, "deadline reached before the batch's end", {"consumer": self.name})
                break
            if item.ordered_group and item.ordered_group in held_groups:
                continue
            # As in Rust, a connection that fails in the middle of a batch ends that batch.
            delivery = Delivery(self.database, deadline, may_reconnect=not (counts.handled or counts.copies))
            try:
                outcome = await self.deliver(delivery, item.record, router)
            except Exception as error:
                if delivery.stage == "connecting":
                    break
                id = logs.of_record(item.record).get("messaging.message.id") or (delivery.message and delivery.message.message_id)
                item.failure = logs.error_type(error) + (f" in message {id}" if id else "")
                counts["failed"] += 1
                held_groups.add(item.ordered_group)
                if delivery.has_lost_connection:
                    break
            else:
                count = "copies" if outcome == "duplicate" else outcome
                counts[count] = counts.get(count, 0) + 1
                item.is_done = True

        counts["not_tried"] = len(items) - sum(counts.values())
        logs.write(logging.INFO, "batch consumed", {"consumer": self.name, "received": len(items), **counts})
        await self.clean_if_due(deadline)  # Last, so that it takes no message's time.
        await self._flush_wakes(deadline)
        return counts

    def _deadline_of(self, context: LambdaContext | None) -> Deadline:
        """The margin has three equal parts: to roll back, to send wakes, and to respond."""
        if context is None:
            return Deadline(None)
        margin = self.margin.total_seconds()
        return Deadline(context.get_remaining_time_in_millis() / 1000 - margin, margin / 3)

    async def deliver(self, delivery: Delivery, record: object, router: Router) -> HandleOutcome:
        try:
            if not isinstance(record, ReceivedMessage) and router.ignores_unread(record):
                return await self._ignore(delivery, record)
            is_suspect = (n_deliveries(record) or 1) >= SUSPECT_DELIVERY and not delivery.is_retry
            if is_suspect and Subject.of(record).message_id and await self.note(delivery, record):
                return "duplicate"
            message = delivery.message = await self._read(record, delivery.deadline)
            if (handler := router.handler_for(message.message_type)) is ignore:
                return await self._ignore(delivery, record)
            receive = _calls.receive_for(self.name, message, self.keep)
            with in_trace_of(message, record, self.name):
                outcome = await self._within(delivery.deadline, delivery.handle(receive, message, handler))
        except Exception as error:
            # An unreadable message never gets as far as its inbox row. Only this call finds that it was given up.
            if delivery.stage == "reading" and await self.note(delivery, record, error):
                return "duplicate"
            self.log_failure(delivery, record, error)
            # Before the handler, the database is away, or another delivery has the message.
            if delivery.stage == "handling" and not delivery.will_be_retried():
                await self.note(delivery, record, error)
            await self._call_on_error(error, record)
            raise

        if outcome == "handled" and self.keep and not delivery.is_in_test:
            # The first message counts, because a process may handle only one.
            if not self._has_handled or _random.randrange(_MESSAGES_PER_CLEANING) == 0:
                self._n_cleanings_due += 1
            self._has_handled = True
        return outcome

    async def _ignore(self, delivery: Delivery, record: object) -> HandleOutcome:
        """An ignored message gets no inbox row, which would end the record of its earlier failures."""
        if (n_deliveries(record) or 1) > 1:
            await self.note(delivery, record, is_ignored=True)
        return "ignored"

    def log_failure(self, delivery: Delivery, record: object, error: Exception) -> None:
        event = "no connection to the database" if delivery.stage == "connecting" else "message failed"
        about = {"consumer": self.name} | Subject.of(record, delivery.message).log_fields()
        may_quote_payload = delivery.stage == "handling" or (delivery.stage == "reading" and not is_from(error, "botocore"))
        logs.write(logging.ERROR, event, about | logs.of_error(error, may_quote_payload=may_quote_payload))

    async def note(self, delivery: Delivery, record: object, error: Exception | None = None, *, is_ignored: bool = False) -> bool:
        """Updates the table of failures, and returns whether the message is finished or given up. It never raises."""
        subject, deadline = Subject.of(record, delivery.message), Deadline(delivery.deadline.with_grace(_NOTING_SECONDS))
        try:
            call = subject.note_failure(self.name, None if error is None else logs.error_type(error), is_ignored=is_ignored)
            return call is not None and await self._within(deadline, Delivery(self.database, deadline).run_alone(call))
        except Exception as failure:
            about = {"consumer": self.name} | subject.log_fields() | logs.of_error(failure, may_quote_payload=False)
            logs.write(logging.WARNING, "could not record a failure", about)
            return False

    async def _read(self, record: object, deadline: Deadline) -> ReceivedMessage:
        if isinstance(record, ReceivedMessage):
            return record
        if self.s3 is None:
            return read_message(record)
        # A fetch that hangs gets half of the time, so that its neighbours don't follow it to the dead-letter queue.
        read = partial(deadline.halved().enforce_in_thread, lambda: read_message(record, s3=self.s3, bucket=self.bucket))
        return await asyncio.to_thread(read) if self.database.is_async else read()

    async def _call_on_error(self, error: Exception, record: object) -> None:
        try:
            result = self.on_error(error, record) if self.on_error else None
            if self.database.is_async:
                await resolved(result)
        except Exception as failure:
            logs.write(logging.WARNING, "on_error failed", {"consumer": self.name} | logs.of_error(failure))

    async def clean_if_due(self, deadline: Deadline) -> None:
        deadline = deadline.at_most(_CLEANING_SECONDS)
        try:
            while self._n_cleanings_due > 0 and not deadline.has_passed():
                self._n_cleanings_due -= 1
                await self._within(deadline, Delivery(self.database, deadline).run_alone(_PURGE))
        except Exception as error:
            logs.write(
                logging.WARNING, "could not clean the inbox", {"consumer": self.name} | logs.of_error(error, may_quote_payload=False)
            )

    async def _flush_wakes(self, deadline: Deadline) -> None:
        """Lambda freezes the process after the response."""
        seconds = deadline.with_grace(_FLUSH_SECONDS)
        if self.database.is_async:
            await asyncio.to_thread(flush, seconds)
        else:
            flush(seconds)

    async def _within[T](self, deadline: Deadline, steps: Coroutine[Any, Any, T]) -> T:
        """Nothing can interrupt sync code. Only Postgres' timeouts limit it."""
        return await (deadline.enforce(steps) if self.database.is_async else steps)
