"""Polls a queue and runs the inbox, for sync and async handlers alike.

One thread, the *supervisor*, owns all state and never blocks. Each request to SQS has a thread, and each *slot* has one that handles
a message at a time. They report by putting a function into `_reports`, which the supervisor runs.
docs/reference/inbox.md has the rules, and contributing/packages.md their reasons.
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
from random import SystemRandom
from threading import Event
from typing import Any, Protocol

from ..._coroutines import in_thread
from ..._errors import OutboxError, SetupError
from .. import logs
from ..consumer import SUSPECT_DELIVERY, Consumer
from ..deadline import Deadline, OutOfTime, seconds_of
from ..delivery import Delivery
from ..failures import n_deliveries
from ..router import Router
from .queue import MOST_ENTRIES, Action, OnDead, Queue, is_lasting

Run = Callable[[Coroutine[Any, Any, Any]], Any]  # Runs the inbox's steps to their end

TICK_SECONDS = 0.1
_GRACE_SECONDS = 2  # After the deadline, for Postgres' own timeouts and for a rollback
_OUTAGE_GRACE_SECONDS = 5  # With a short timeout, a slow start must not look like an outage.
_CHECKOUT_SECONDS = 35  # By default, a pool stops waiting for a free connection after 30.
_MOST_YOUTH_SECONDS = 60
_MOST_TRIES = 3  # For a handler that loses its connection, and for a request during a stop
_MOST_TRIES_TO_DELETE = 20  # About 80 seconds
_MISTAKES = (SetupError, AttributeError, ImportError, KeyError, NameError, TypeError)  # At the start, no wait mends these.
_HUNG = "a handler was still running at its timeout; let this error end the process, which frees its thread and its locks"
_OUTAGE = "the database or SQS has been unavailable for longer than the timeout; let this error end the process"


class Stop(Protocol):
    def is_set(self) -> bool: ...


@dataclass(eq=False)
class _Held:
    """A received message, until the worker has no more to do for it."""

    record: dict[str, Any]
    due: float  # When its action is sent
    visibility: int  # The seconds that its action sets
    n_deliveries: int
    action: Action = "extend"  # While it waits or runs
    is_in_request: bool = False
    n_failed_requests: int = 0
    # A slot sets these.
    delivery: Delivery | None = None
    is_stalled: bool = False  # It has met an outage, and will be tried again.
    n_lost_connections: int = 0

    @property
    def is_redelivered(self) -> bool:
        return self.n_deliveries > 1

    def release(self, after_seconds: int) -> None:
        self.action, self.visibility, self.due, self.n_failed_requests = "release", after_seconds, 0, 0


class Worker:
    def __init__(
        self,
        consumer: Consumer,
        url: str,
        router: Router,
        concurrency: int,
        timeout: timedelta,
        sqs: Any,
        stop: Stop | None,
        on_dead: OnDead,
    ) -> None:
        if not isinstance(concurrency, int) or concurrency < 1:
            raise ValueError("concurrency must be 1 or more")
        self._consumer, self._concurrency, self._seconds, self._stop = consumer, concurrency, seconds_of(timeout), stop or Event()
        router.refuse_async_handlers(consumer.database)
        self._router, self._queue = router, Queue(url, sqs, concurrency, on_dead)
        self._reports: deque[Callable[[], object]] = deque()
        self._arrived: deque[_Held] = deque()  # The slots may not start these yet.
        self._waiting: SimpleQueue[_Held | None] = SimpleQueue()
        self._held: list[_Held] = []
        self._finished_at: deque[float] = deque(maxlen=(self._queue.batch_size - 1) * concurrency)
        self._slots: list[futures.Future[None]] = []
        self._n_requested = self._n_failed_polls = 0  # The first counts the messages that the open polls may bring.
        self._poll_at = self._young_until = 0.0
        self._well_at = time.monotonic()  # When there was last no sign of an outage
        self._has_backlog = self._has_seen_first_delivery = self._has_lost_patience = self._is_stopped = False
        self._failure: BaseException | None = None
        self._has_reports, self._ended = Event(), Event()

    def stop(self) -> None:
        self._is_stopped = True  # No lock, because a signal's handler calls it.

    def run(self, run_steps: Run) -> None:
        self._run_steps = run_steps
        self._start(self._prepare, self._start_slots)
        try:
            while self._held or self._n_requested or not self._is_stopping():
                self._has_reports.wait(TICK_SECONDS)
                self._has_reports.clear()
                while self._reports:
                    self._reports.popleft()()
                self._give_up_hung_handlers()
                self._give_up_in_outage()
                self._return_long_waiting()
                self._pass_to_slots()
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
        checks = {"a request to SQS failed": self._queue.read_settings, "no connection to the database": self._probe_database}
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
            self._well_at = time.monotonic()
            self._young_until = self._well_at + self._youth_seconds()
            self._slots = [self._start(self._run_slot, self._stop_if_failed) for _ in range(self._concurrency)]

    def _youth_seconds(self) -> int:
        """For this long, a new worker expects the message that may have killed the last one."""
        return min(self._queue.visibility, _MOST_YOUTH_SECONDS)

    def _run_slot(self) -> None:
        n_stalls = 0
        while (held := self._waiting.get()) and not self._is_stopping():
            try:
                is_done = copy_context().run(self._handle, held)
            except BaseException as error:  # Such as a handler's sys.exit() or its timeout, or a missing schema
                self._reports.append(partial(self._fail, error))
                self.stop()
                is_done = False
            if is_done is None:
                self._waiting.put(held)  # Another slot may have a connection.
            else:
                self._reports.append(partial(self._finish, held, is_done))
                if held.is_redelivered or self._waiting.qsize() % self._queue.batch_size == 0:  # In a backlog, once a batch is enough.
                    self._has_reports.set()
            if n_stalls := n_stalls + 1 if is_done is None else 0:
                self._ended.wait(_backoff(n_stalls))
        self._waiting.put(held)
        self._consumer.database.end_thread()

    def _handle(self, held: _Held) -> bool | None:
        """Returns whether the message is done, or None if its failure was the database's."""
        database, deadline = self._consumer.database, Deadline(self._seconds, _GRACE_SECONDS)
        delivery = held.delivery = Delivery(database, deadline, starts_when_connected=True)
        delivery.is_retry, delivery.is_retried_if_lost = held.is_stalled, held.n_lost_connections + 1 < _MOST_TRIES
        try:
            with database.message_scope():
                self._run_steps(self._consumer.deliver(delivery, held.record, self._router))
                held.delivery = None  # The cleaning may wait for the pool, which is no hang.
                self._run_steps(self._consumer.clean_if_due(Deadline(None)))
            return True
        except Exception as error:  # The inbox has logged it.
            if isinstance(error, SetupError) and delivery.is_outage(error):
                raise
            if delivery.stage == "handling" and deadline.has_passed():
                raise OutOfTime(_HUNG) from None
            is_lost = delivery.stage == "handling" and delivery.will_be_retried()
            held.n_lost_connections += is_lost
            held.is_stalled = is_lost or delivery.is_outage(error)
            return None if held.is_stalled else False
        finally:
            held.delivery = None

    def _finish(self, held: _Held, is_done: bool) -> None:
        """A failed message comes again when its visibility ends."""
        self._finished_at.append(now := time.monotonic())
        self._well_at = now
        if is_done:  # A standard queue's waits for others, to fill a batch, unless a crash could cost it yet another delivery.
            wait = 1 if self._queue.batch_size > 1 and not held.is_redelivered else 0
            held.action, held.due, held.n_failed_requests = "delete", min(held.due, now + wait), 0
        elif held in self._held:
            self._held.remove(held)

    def _give_up_hung_handlers(self) -> None:
        grace = 30 if self._consumer.database.is_async else _GRACE_SECONDS  # An async one is cancelled, unless it blocks the loop.
        for held in self._unfinished():
            if (delivery := held.delivery) and delivery.stage != "connecting" and delivery.deadline.is_overdue(grace):
                if delivery.stage == "recording":  # No handler has started.
                    self._lose_patience()
                    continue
                self._held.remove(held)
                self._fail(error := OutOfTime(_HUNG))
                self._consumer.log_failure(delivery, held.record, error)
                self._slots.append(in_thread(self._run_alone, self._consumer.note(delivery, held.record, error)))

    def _give_up_in_outage(self) -> None:
        """Messages that wait for the pool meet no outage while another handler runs."""
        now, unfinished = time.monotonic(), self._unfinished()
        is_idle = self._slots and not unfinished and not self._n_failed_polls
        if is_idle or any(map(_is_in_handler, unfinished)):
            self._well_at = now
        elif now > self._well_at + self._seconds + _OUTAGE_GRACE_SECONDS:
            self._lose_patience()
        # A pool's own check of a silent connection hangs for minutes, even while other slots get on.
        for delivery in (it.delivery for it in unfinished):
            if delivery and delivery.stage == "connecting":
                suspicious_since = max(delivery.connecting_since, min(self._well_at, delivery.connecting_since + self._seconds))
                if now > suspicious_since + _CHECKOUT_SECONDS:
                    self._lose_patience()

    def _lose_patience(self) -> None:
        self._has_lost_patience = True
        self._fail(OutboxError(_OUTAGE))

    def _unfinished(self) -> list[_Held]:
        return [it for it in self._held if it.action == "extend"]

    def _poll(self) -> None:
        """Receives ahead only about a second's work, so that slow handlers leave the backlog to other workers."""
        now, unfinished = time.monotonic(), self._unfinished()
        is_down = any(it.is_stalled and not _is_in_handler(it) for it in unfinished)
        if not self._slots or is_down or self._is_stopping() or now < self._poll_at or any(map(self._must_run_alone, unfinished)):
            return
        if now < self._young_until and not self._has_seen_first_delivery:
            ahead, room = 0, 1 - len(self._held)
        else:
            ahead = sum(at > now - 1 for at in self._finished_at)
            room = self._concurrency + ahead - len(unfinished)
        least = min(max(ahead, 1), self._queue.batch_size)
        while (most := min(room - self._n_requested, self._queue.batch_size)) >= least and (self._has_backlog or not self._n_requested):
            self._n_requested += most
            self._start(partial(self._queue.receive, most), partial(self._take, most))

    def _take(self, n_requested: int, reply: futures.Future[list[dict[str, Any]]]) -> None:
        self._n_requested -= n_requested
        records = self._result_of(reply)
        self._has_backlog, self._n_failed_polls = bool(records), self._n_failed_polls + 1 if records is None else 0
        self._poll_at = time.monotonic() + _backoff(self._n_failed_polls)
        to_run = list[_Held]()
        for held in map(self._hold, records or ()):
            if held.action == "extend":  # Those behind the killer die untried. So at their next delivery, they go first.
                goes_first = held.n_deliveries >= SUSPECT_DELIVERY and held.n_deliveries % 2 == 0
                to_run.insert(0 if goes_first else len(to_run), held)
        self._arrived += to_run
        if spread := [it for it in to_run if it.visibility != self._queue.visibility]:
            self._send("extend", spread)

    def _must_run_alone(self, held: _Held) -> bool:
        return held.n_deliveries >= SUSPECT_DELIVERY and time.monotonic() < self._young_until

    def _pass_to_slots(self) -> None:
        """A new visibility is set first, because a handler may end the process at once."""
        if not self._arrived or any(it.is_in_request for it in self._arrived):
            return
        passed = list(set(self._unfinished()).difference(self._arrived))
        while self._arrived and not (passed and any(map(self._must_run_alone, [self._arrived[0], *passed]))):
            passed.append(self._arrived.popleft())
            self._waiting.put(passed[-1])

    def _hold(self, record: dict[str, Any]) -> _Held:
        """If the process dies, its redelivered messages come back apart. So the one that kills it has other neighbours each time."""
        now, count = time.monotonic(), n_deliveries(record) or 1
        held = _Held(record, now + self._queue.visibility / 2, self._queue.visibility, count)
        self._has_seen_first_delivery |= count == 1
        if count >= SUSPECT_DELIVERY and now < self._young_until and self._queue.most_deliveries is None:
            held.release(_spread(self._youth_seconds(), SystemRandom().randrange(MOST_ENTRIES)))
        elif held.is_redelivered:
            held.visibility = _spread(held.visibility, sum(it.is_redelivered for it in self._unfinished()))
        self._held.append(held)
        return held

    def _return_long_waiting(self) -> None:
        """Slow handlers after quick ones leave messages waiting. Another worker may take them, if they have deliveries to spare."""
        now, unfinished = time.monotonic(), self._unfinished()
        due = {it for it in unfinished if it.due <= now and not (it.is_redelivered or it.delivery or it.is_stalled or it.is_in_request)}
        if due and any(map(_is_in_handler, unfinished)) and self._queue.most_deliveries not in (1, 2):
            for held in self._take_back_waiting():
                if held in due:
                    held.release(0)
                else:
                    self._arrived.append(held)

    def _take_back_waiting(self) -> list[_Held]:
        taken = []
        with suppress(Empty):
            while held := self._waiting.get_nowait():
                taken.append(held)
        taken += self._arrived
        self._arrived.clear()
        return taken

    def _send_due_actions(self) -> None:
        if self._is_stopping() and not self._n_requested:  # Its own poll would receive them again.
            for held in self._take_back_waiting():
                held.release(0)
            for held in self._unfinished() if self._has_lost_patience else ():
                if getattr(held.delivery, "stage", None) in ("connecting", "recording"):  # Its slot may never return.
                    held.release(0)
        now = time.monotonic()
        for action in ("extend", "delete", "release"):
            ready = sorted((it for it in self._held if it.action == action and not it.is_in_request), key=lambda it: it.due)
            for batch in (ready[start : start + MOST_ENTRIES] for start in range(0, len(ready), MOST_ENTRIES)):
                may_go_early = action == "delete" and (self._is_stopping() or len(batch) == MOST_ENTRIES)
                if batch[0].due <= now or (may_go_early and not any(it.n_failed_requests for it in batch)):
                    self._send(action, batch)

    def _send(self, action: Action, batch: list[_Held]) -> None:
        for held in batch:
            held.is_in_request = True
        request = partial(self._queue.apply, action, [(it.record, it.visibility) for it in batch])
        self._start(request, partial(self._note, action, batch))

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
                most_tries = _MOST_TRIES if self._is_stopping() else _MOST_TRIES_TO_DELETE
                if action != "extend" and not 0 < held.n_failed_requests < most_tries:
                    self._held.remove(held)

    def _result_of[T](self, reply: futures.Future[T]) -> T | None:
        if (error := reply.exception()) is None:
            return reply.result()
        self._log(logging.WARNING, "a request to SQS failed", error)
        if is_lasting(error):
            self._fail(error)
        return None


def _is_in_handler(held: _Held) -> bool:
    return getattr(held.delivery, "stage", None) == "handling"


def _spread(seconds: int, place: int) -> int:
    return seconds + place % MOST_ENTRIES * min(max(seconds // MOST_ENTRIES, 1), 60)


def _backoff(n_failures: int) -> float:
    return min(TICK_SECONDS * 2.0 ** min(n_failures, 10), 5) if n_failures else 0
