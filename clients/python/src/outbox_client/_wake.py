"""Wakes the relay after a commit, and waits for the wakes before the process stops."""

import functools
import inspect
import logging
import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from . import _process
from ._source import NAME_RULE, source_name
from ._wake_queue import WakeQueue, import_boto3
from ._wake_rounds import Rounds, rounds_of_this_process

_EXIT_TIMEOUT_SECONDS = 10  # A short job has yet to build its SQS client and fetch credentials.

log = logging.getLogger("outbox_client")

_commits_wait = False


class Sender:
    """Sends to one queue, in the background wherever the process allows that."""

    def __init__(self, url: str, sqs: Any) -> None:
        self._url = url
        self._given_sqs = sqs
        self.warn_once = functools.cache(log.warning)
        self._rounds_by_process: dict[int, Rounds] = {}
        _install_process_hooks()
        if _process.is_on_lambda():
            # Building the client in a small function can outlast `flush`. Lambda gives more CPU while it loads the handler.
            with suppress(Exception):  # The first wake tries again, and logs the failure.
                self._rounds().queue.build_client()
        elif sqs is None and not _process.may_patch_ssl():
            import_boto3()  # Otherwise the first commit would wait for it.

    def ask(self, body: str) -> None:
        global _commits_wait
        if self._given_sqs is None:
            if _process.is_too_early_for_urllib3():
                with suppress(OSError):  # A wake never fails the caller.
                    _process.call_in_child(lambda: self._rounds().queue.send([body]))
                return
            import_boto3()
        rounds = self._rounds()
        is_in_background = _process.may_start_thread() and rounds.add(body)
        if not is_in_background:
            rounds.queue.send([body])
        elif _commits_wait:
            flush()
            _commits_wait = not rounds.queue.is_failing
        elif _process.may_stop_without_notice() and not rounds.queue.is_failing:  # An outage must not slow every commit.
            _flush_before_exit()

    def _rounds(self) -> Rounds:
        """A forked child must not use its parent's thread, lock or sockets. The process id also shows forks that skip Python's hooks."""
        known, process_id = self._rounds_by_process, os.getpid()
        return known.get(process_id) or known.setdefault(process_id, Rounds(WakeQueue(self._url, self._given_sqs)))


@dataclass(frozen=True, slots=True)
class Waker:
    """Wakes the relay for one source. `body` is None if the source's name is invalid."""

    sender: Sender
    body: str | None = "wake"

    def for_source(self, source: object) -> Waker:
        name = source_name(source)
        return Waker(self.sender, None if name is None else f'{{"source":"{name}"}}')

    def wake(self) -> None:
        if self.body is None:  # The warning leaves the name out, because it could be any text.
            self.sender.warn_once("could not wake the relay, so messages wait for its timer: %s", NAME_RULE)
        else:
            self.sender.ask(self.body)


def sender_for(url: str, sqs: Any) -> Sender:
    return _default_sender(url) if sqs is None else Sender(url, sqs)


@functools.cache
def _default_sender(url: str) -> Sender:
    """Outboxes with the same queue share one, because its client is slow to build."""
    return Sender(url, None)


@functools.cache
def _install_process_hooks() -> None:
    """Runs once, and only in a process that has a wake queue."""
    if hasattr(os, "register_at_fork"):  # Windows has no fork.
        os.register_at_fork(before=flush)  # A child would inherit the locks that a request holds, in OpenSSL for example.
    _process.call_before_exit(_flush_before_exit)


def make_commits_wait() -> None:
    """From now on each commit waits for its wake, until a wake fails."""
    global _commits_wait
    _commits_wait = True


def _flush_before_exit() -> None:
    flush(_EXIT_TIMEOUT_SECONDS)


def flush(timeout: float = 2) -> None:
    """Sends the wakes of all commits so far at once, and waits up to `timeout` seconds for that. It never fails."""
    hurried = [(rounds, rounds.hurry()) for rounds in rounds_of_this_process()]
    for rounds, n_wakes in hurried:
        timeout = rounds.wait_for(n_wakes, timeout)


def flush_after[**P, T](handler: Callable[P, T]) -> Callable[P, T]:
    """Decorates a Lambda handler, so that its wakes are sent before Lambda freezes the process."""
    if inspect.iscoroutinefunction(handler):
        raise TypeError("flush_after can't wait for an async function, so decorate the handler that runs it")

    @functools.wraps(handler)
    def flushing(*args: P.args, **kwargs: P.kwargs) -> T:
        try:
            return handler(*args, **kwargs)
        finally:
            flush()

    return flushing
