"""Polls a queue and runs the inbox, for sync and async handlers alike.

One thread, the *supervisor*, owns all state and never blocks. Each request to SQS has a thread, and each *slot* has one that handles
a message at a time. They report by putting a function into `_reports`, which the supervisor runs.
"""

import logging
import time
from collections import deque
from collections.abc import Callable, Coroutine
from concurrent import futures
from contextlib import suppress
from contextvars import copy_context
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from queue import Empty, SimpleQueue
from threading import Event
from typing import Any, Protocol

from ..._coroutines import in_thread
from ..._errors import SetupError
from .. import logs
from ..consumer import Consumer
from ..deadline import Deadline, OutOfTime, seconds_of
from ..delivery import Delivery
from ..router import Router
from .queue import MOST_ENTRIES, Action, Queue, is_lasting

Run = Callable[[Coroutine[Any, Any, Any]], Any]  # Runs the inbox's steps to their end

TIMEOUT = timedelta(minutes=5)
TICK_SECONDS = 0.1
_GRACE_SECONDS = 2  # After the deadline, for Postgres' own timeouts and for a rollback
_MOST_TRIES = 3  # For a handler that loses its connection, and for a request during a stop
_MOST_TRIES_TO_DELETE = 20  # About 80 seconds
_MISTAKES = (SetupError, AttributeError, ImportError, KeyError, NameError, TypeError)  # At the start, no wait mends these.
_HUNG = "a handler is still running after its timeout; let this error end the process, which frees its thread and its locks"


class Stop(Protocol):
    def is_set(self) -> bool: ...


@dataclass(eq=False)
class _Held:
    """A received message, until the worker has no more to do for it."""

    record: dict[str, Any]
    due: float  # When its action is sent
    action: Action = "extend"  # While it waits or runs
    is_in_request: bool = False
    n_failed_requests: int = 0
    # A slot sets these.
    delivery: Delivery | None = None
    is_stalled: bool = False  # It has met an outage, and will be tried again.
    n_lost_connections: int = 0


class Worker:
    def __init__(
        self, consumer: Consumer, url: str, router: Router, concurrency: int, timeout: timedelta, sqs: Any, stop: Stop | None
    ) -> None:
        if not isinstance(concurrency, int) or concurrency < 1:
            raise ValueError("concurrency must be 1 or more")
        self._consumer, self._concurrency, self._seconds, self._stop = consumer, concurrency, seconds_of(timeout), stop or Event()
        router.refuse_async_handlers(consumer.database)
        self._router, self._queue = router, Queue(url, sqs, concurrency)
        self._reports: deque[Callable[[], object]] = deque()
        self._waiting: SimpleQueue[_Held | None] = SimpleQueue()
        self._held: list[_Held] = []
        self._finished_at: deque[float] = deque(maxlen=(self._queue.batch_size - 1) * concurrency)
        self._slots: list[futures.Future[None]] = []
        self._n_polls = self._n_failed_polls = 0
        self._poll_at = 0.0
        self._has_backlog = self._is_stopped = False
        self._failure: BaseException | None = None
        self._has_reports, self._ended = Event(), Event()

    def stop(self) -> None:
        self._is_stopped = True  # No lock, because a signal's handler calls it.

    def run(self, run_steps: Run) -> None:
        self._run_steps = run_steps
        self._start(self._prepare, self._start_slots)
        try:
            while self._held or self._n_polls or not (self._failure or self._is_stopping()):
                self._has_reports.wait(TICK_SECONDS)
                self._has_reports.clear()
                while self._reports:
                    self._reports.popleft()()
                self._give_up_hung_handlers()
                self._poll()
                self._send_due_actions()
        finally:
            self._ended.set()
            self._waiting.put(None)
        futures.wait(self._slots, 1)  # They close their connections.
        if self._failure:
            raise self._failure

    def _is_stopping(self) -> bool:
        self._is_stopped = self._is_stopped or self._stop.is_set()
        return self._is_stopped

    def _start[T](self, function: Callable[[], T], report: Callable[[futures.Future[T]], object]) -> futures.Future[T]:
        future = in_thread(function)
        future.add_done_callback(lambda _: self._reports.append(partial(report, future)))
        future.add_done_callback(lambda _: self._has_reports.set())
        return future

    def _stop_if_failed(self, future: futures.Future[Any]) -> None:
        if error := future.exception():
            self._fail(error)

    def _fail(self, error: BaseException) -> None:
        self._failure = self._failure or error
        self.stop()

    def _log(self, level: int, event: str, error: BaseException) -> None:
        logs.write(level, event, {"consumer": self._consumer.name} | logs.of_error(error, may_quote_payload=False))

    def _prepare(self) -> None:
        """Waits for SQS and for the database. A worker that starts in an outage must not use up deliveries."""
        checks = {"a request to SQS failed": self._queue.read_visibility, "no connection to the database": self._probe_database}
        for event, check in checks.items():
            n_failures = 0
            while not self._ended.wait(_backoff(n_failures)):
                try:
                    check()
                    break
                except Exception as error:
                    if isinstance(error, _MISTAKES) or is_lasting(error):
                        raise
                    self._log(logging.ERROR, event, error)
                    n_failures += 1

    def _probe_database(self) -> None:
        self._run_alone(self._consumer.probe(Deadline(self._seconds, _GRACE_SECONDS)))

    def _run_alone(self, steps: Coroutine[Any, Any, object]) -> None:
        """For a thread that is no slot."""
        try:
            self._run_steps(steps)
        finally:
            self._consumer.database.end_thread()

    def _start_slots(self, prepared: futures.Future[None]) -> None:
        self._stop_if_failed(prepared)
        if not self._is_stopping():
            logs.write(logging.INFO, "worker started", {"consumer": self._consumer.name, "concurrency": self._concurrency})
            self._slots = [self._start(self._run_slot, self._stop_if_failed) for _ in range(self._concurrency)]

    def _run_slot(self) -> None:
        n_stalls = 0
        while (held := self._waiting.get()) and not self._is_stopping():
            try:
                is_done = copy_context().run(self._handle, held)
            except BaseException as error:  # Such as a handler's sys.exit(), or a missing schema
                self._reports.append(partial(self._fail, error))
                self.stop()
                is_done = False
            if is_done is None:
                self._waiting.put(held)  # Another slot may have a connection.
                if self._failure:  # A hung handler may have the pool's last one.
                    self.stop()
            else:
                self._reports.append(partial(self._finish, held, is_done))
                if self._waiting.qsize() % self._queue.batch_size == 0:  # In a backlog, once for each batch is enough.
                    self._has_reports.set()
            if n_stalls := n_stalls + 1 if is_done is None else 0:
                self._ended.wait(_backoff(n_stalls))
        self._waiting.put(held)
        self._consumer.database.end_thread()

    def _handle(self, held: _Held) -> bool | None:
        """Returns whether the message is done, or None if its failure was the database's."""
        database, deadline = self._consumer.database, Deadline(self._seconds, _GRACE_SECONDS)
        delivery = held.delivery = Delivery(database, deadline, starts_when_connected=True)
        delivery.is_retry = held.is_stalled
        try:
            with database.message_scope():
                self._run_steps(self._consumer.deliver(delivery, held.record, self._router))
                held.delivery = None  # The cleaning may wait for the pool, which is no hang.
                self._run_steps(self._consumer.clean_if_due(Deadline(None)))
            return True
        except Exception as error:  # The inbox has logged it.
            if isinstance(error, SetupError) and delivery.is_outage(error):
                raise
            # A restart looks the same as a message that kills its connection each time.
            is_lost = delivery.stage == "handling" and delivery.has_lost_connection and not deadline.has_passed()
            held.n_lost_connections += is_lost
            held.is_stalled = delivery.is_outage(error) or (is_lost and held.n_lost_connections < _MOST_TRIES)
            return None if held.is_stalled else False
        finally:
            held.delivery = None

    def _finish(self, held: _Held, is_done: bool) -> None:
        """A failed message comes again when its visibility ends."""
        self._finished_at.append(now := time.monotonic())
        if is_done:  # A standard queue's waits for others, to fill a batch.
            wait = 1 if self._queue.batch_size > 1 else 0
            held.action, held.due, held.n_failed_requests = "delete", min(held.due, now + wait), 0
        elif held in self._held:
            self._held.remove(held)

    def _give_up_hung_handlers(self) -> None:
        """After the first, a new slot helps to finish the other messages. Back in the queue, they could follow it at each delivery."""
        grace = 30 if self._consumer.database.is_async else _GRACE_SECONDS  # An async one is cancelled, unless it blocks the loop.
        for held in list(self._held):
            if (delivery := held.delivery) and delivery.stage != "connecting" and delivery.deadline.is_overdue(grace):
                self._held.remove(held)
                error = OutOfTime(_HUNG)
                self._consumer.log_failure(delivery, held.record, error)
                self._slots.append(in_thread(self._run_alone, self._consumer.note(delivery, held.record, error)))
                if self._failure:
                    self.stop()
                else:
                    self._failure = error
                    self._slots.append(self._start(self._run_slot, self._stop_if_failed))

    def _poll(self) -> None:
        """Receives ahead only about a second's work, so that slow handlers leave the backlog to other workers."""
        now, unfinished = time.monotonic(), [it for it in self._held if it.action == "extend"]
        is_down = any(it.is_stalled and getattr(it.delivery, "stage", None) != "handling" for it in unfinished)
        if self._slots and not (is_down or self._failure or self._is_stopping() or now < self._poll_at):
            room = self._concurrency + sum(at > now - 1 for at in self._finished_at) - len(unfinished)
            while self._n_polls * self._queue.batch_size < room and (self._has_backlog or not self._n_polls):
                self._n_polls += 1
                self._start(self._queue.receive, self._take)

    def _take(self, reply: futures.Future[list[dict[str, Any]]]) -> None:
        self._n_polls -= 1
        records = self._result_of(reply)
        self._has_backlog, self._n_failed_polls = bool(records), self._n_failed_polls + 1 if records is None else 0
        self._poll_at = time.monotonic() + _backoff(self._n_failed_polls)
        for record in records or ():
            self._held.append(_Held(record, time.monotonic() + self._queue.visibility / 2))
            self._waiting.put(self._held[-1])

    def _send_due_actions(self) -> None:
        now, is_ending = time.monotonic(), self._is_stopping() or self._failure
        if self._is_stopping() and not self._n_polls:  # Its own poll would receive them again.
            with suppress(Empty):
                while held := self._waiting.get_nowait():
                    held.action, held.due, held.n_failed_requests = "release", now, 0
        for action in ("extend", "delete", "release"):
            ready = sorted((it for it in self._held if it.action == action and not it.is_in_request), key=lambda it: it.due)
            for batch in (ready[start : start + MOST_ENTRIES] for start in range(0, len(ready), MOST_ENTRIES)):
                may_go_early = action == "delete" and (is_ending or len(batch) == MOST_ENTRIES)
                if batch[0].due <= now or (may_go_early and not any(it.n_failed_requests for it in batch)):
                    for held in batch:
                        held.is_in_request = True
                    self._start(partial(self._queue.apply, action, [it.record for it in batch]), partial(self._note, action, batch))

    def _note(self, action: Action, batch: list[_Held], reply: futures.Future[dict[int, str]]) -> None:
        """If a deletion is given up, the message comes again as a duplicate."""
        now, codes = time.monotonic(), self._result_of(reply)
        if codes:
            about = {"consumer": self._consumer.name, "action": action, "error.type": min(codes.values())}
            logs.write(logging.WARNING, "a request to SQS failed", about)
        for index, held in enumerate(batch):
            held.is_in_request = False
            if held.action == action and held in self._held:
                held.n_failed_requests = held.n_failed_requests + 1 if codes is None or index in codes else 0
                held.due = now + (_backoff(held.n_failed_requests) or self._queue.visibility / 2)
                most_tries = _MOST_TRIES if self._failure or self._is_stopping() else _MOST_TRIES_TO_DELETE
                if action != "extend" and not 0 < held.n_failed_requests < most_tries:
                    self._held.remove(held)

    def _result_of[T](self, reply: futures.Future[T]) -> T | None:
        if (error := reply.exception()) is None:
            return reply.result()
        self._log(logging.WARNING, "a request to SQS failed", error)
        if is_lasting(error):
            self._fail(error)
        return None


def _backoff(n_failures: int) -> float:
    return min(TICK_SECONDS * 2.0 ** min(n_failures, 10), 5) if n_failures else 0
