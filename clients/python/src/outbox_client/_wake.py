"""Sends wakes to the relay's SQS queue from a background thread."""

import functools
import inspect
import logging
import os
import re
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, ParamSpec, TypeVar
from weakref import WeakValueDictionary

P = ParamSpec("P")
T = TypeVar("T")

_PAUSE_SECONDS = 0.05  # At most twenty wakes a second. All commits during the pause share the next wake.
_REGION = re.compile(r"[/.]sqs(?:-fips)?\.([a-z]+(?:-[a-z]+)+-\d+)\.|//([a-z]+(?:-[a-z]+)+-\d+)\.queue\.")

log = logging.getLogger("outbox_client")


class Waker:
    """Wakes the relay through one queue. A wake that fails only costs time, because the relay's timer sends the message."""

    def __init__(self, url: str, sqs: Any) -> None:
        self._url = url
        self._given_sqs = sqs
        self.reset()
        # A fork during the thread's import would leave the child waiting for that import forever.
        with suppress(ImportError):
            import boto3  # noqa: F401
        # Building the client in a small function can outlast `flush`. Lambda gives more CPU while it loads the handler.
        if sqs is None and "AWS_LAMBDA_FUNCTION_NAME" in os.environ:
            with suppress(Exception):  # The first wake tries again, and logs the failure.
                self._sqs = _sqs_client(url)

    def reset(self) -> None:
        """Starts anew. A forked child must not use its parent's thread, lock or sockets."""
        self._sqs = self._given_sqs
        self._changed = threading.Condition()
        self._is_sending = False
        self._n_asked = self._n_served = 0
        self._next_send = 0.0
        self._last_failure: str | None = None

    def wake(self) -> None:
        with self._changed:
            self._n_asked += 1
            if self._is_sending:
                return
            try:
                # Not a daemon, so that Python waits for the last wake before it exits.
                threading.Thread(target=self._serve, name="outbox-wake", daemon=False).start()
                self._is_sending = True
            except RuntimeError as error:
                self._n_served = self._n_asked
                self._report(error)

    def flush(self, timeout: float) -> None:
        with self._changed:
            n_asked = self._n_asked
            self._changed.wait_for(lambda: self._n_served >= n_asked, timeout)

    def _serve(self) -> None:
        while True:
            time.sleep(max(0, self._next_send - time.monotonic()))
            self._next_send = time.monotonic() + _PAUSE_SECONDS
            with self._changed:
                n_asked = self._n_asked
            self._send()
            with self._changed:
                self._n_served = n_asked
                self._changed.notify_all()
                if self._n_asked == n_asked:
                    self._is_sending = False
                    return

    def _send(self) -> None:
        try:
            self._sqs = self._sqs or _sqs_client(self._url)
            self._sqs.send_message(QueueUrl=self._url, MessageBody="wake")
            self._last_failure = None
        except Exception as error:
            self._report(error)

    def _report(self, error: Exception) -> None:
        """Logs an outage once, and not for every commit."""
        failure = _describe(error)
        if failure != self._last_failure:
            name = re.split("[/@]", self._url.partition("?")[0].rstrip("/"))[-1]  # The rest of a URL can hold credentials.
            log.warning(
                "could not wake the relay, so messages wait for its timer: %s (queue %r, set by OUTBOX_WAKE_QUEUE_URL or wake_queue_url=)",
                failure,
                name,
            )
        self._last_failure = failure


def _describe(error: Exception) -> str:
    """Leaves out the error's text, which can quote credentials."""
    if isinstance(error, ImportError):
        return "boto3 is not installed"
    response = getattr(error, "response", None) or {}
    return str(response.get("Error", {}).get("Code") or type(error).__name__)


def _sqs_client(url: str) -> Any:
    import boto3
    from botocore.config import Config

    found = _REGION.search(url)
    region = (found[1] or found[2]) if found else None
    # One retry, because a thawed Lambda function may find its connection closed.
    config = Config(connect_timeout=1, read_timeout=1, retries={"total_max_attempts": 2})
    sqs = boto3.Session().client("sqs", region_name=region, config=config)
    sqs.meta.events.register("before-sign.sqs", _remove_trace_header)
    return sqs


def _remove_trace_header(request: Any, **_: object) -> None:
    """Lambda follows this header to detect loops, and would stop a long chain of consumers that enqueue."""
    del request.headers["X-Amzn-Trace-Id"]


# Weak, so that an application's own client is freed with its Outbox.
_wakers: WeakValueDictionary[int, Waker] = WeakValueDictionary()


def waker_for(url: str, sqs: Any) -> Waker:
    waker = _default_waker(url) if sqs is None else Waker(url, sqs)
    _wakers[id(waker)] = waker
    return waker


@functools.cache
def _default_waker(url: str) -> Waker:
    """Outboxes with the same queue share one, because its client is slow to build."""
    return Waker(url, None)


def _all_wakers() -> list[Waker]:
    """Unlike values(), valuerefs() is safe while another thread adds a waker."""
    return [waker for reference in _wakers.valuerefs() if (waker := reference())]


def _reset_wakers() -> None:
    for waker in _all_wakers():
        waker.reset()


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(after_in_child=_reset_wakers)


def flush(timeout: float = 2) -> None:
    """Waits up to `timeout` seconds until the wakes of all commits so far are sent. It never fails."""
    deadline = time.monotonic() + timeout
    for waker in _all_wakers():
        waker.flush(deadline - time.monotonic())


def flush_after(handler: Callable[P, T]) -> Callable[P, T]:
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
