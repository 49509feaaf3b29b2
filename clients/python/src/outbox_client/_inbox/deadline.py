"""The time that is left for a batch or a message."""

import asyncio
import time
from collections.abc import Callable, Coroutine
from concurrent import futures
from datetime import timedelta
from typing import Any

from .._coroutines import in_thread
from .._errors import NotCommitted


class OutOfTime(NotCommitted):
    def __init__(
        self, text: str = "the message was not finished before the deadline; raise the timeout, or on Lambda lower the batch size"
    ) -> None:
        super().__init__(text)


def seconds_of(timeout: timedelta) -> float:
    if not isinstance(timeout, timedelta) or timeout <= timedelta(0):
        raise ValueError("timeout must be a positive timedelta")
    return timeout.total_seconds()


class Deadline:
    def __init__(self, seconds: float | None, grace_seconds: float = 0) -> None:
        """None is no deadline. After it, a cancelled handler has `grace_seconds` to roll back."""
        self._seconds, self.grace_seconds = seconds, grace_seconds
        self.restart()

    def restart(self) -> None:
        self._at = None if self._seconds is None else time.monotonic() + self._seconds

    def seconds_left(self) -> float | None:
        return None if self._at is None else max(self._at - time.monotonic(), 0)

    def has_passed(self) -> bool:
        return self.seconds_left() == 0

    def is_overdue(self, by_seconds: float) -> bool:
        return self._at is not None and time.monotonic() > self._at + by_seconds

    def check(self) -> None:
        if self.has_passed():
            raise OutOfTime

    def at_most(self, seconds: float) -> Deadline:
        left = self.seconds_left()
        return Deadline(seconds if left is None else min(seconds, left), self.grace_seconds)

    def with_grace(self, most_seconds: float) -> float:
        """The seconds for a step that must also run after the deadline."""
        left = self.seconds_left()
        return most_seconds if left is None else min(left + self.grace_seconds, most_seconds)

    def halved(self) -> Deadline:
        left = self.seconds_left()
        return self if left is None else self.at_most(left / 2)

    async def enforce[T](self, steps: Coroutine[Any, Any, T]) -> T:
        """Cancels async steps at the deadline. Unlike `wait_for`, it doesn't wait for a rollback that hangs too."""
        if self._at is None:
            return await steps
        task = asyncio.create_task(steps)
        try:
            await asyncio.wait([task], timeout=self.seconds_left())
            while not (task.done() or self.has_passed()):  # It was restarted.
                await asyncio.wait([task], timeout=self.seconds_left())
            if task.cancelled():  # The caller is not, and must go on with its other messages.
                raise NotCommitted("the handler raised CancelledError, as it does when it awaits a cancelled task")
            if task.done():
                return task.result()
        finally:
            if task.cancel():
                task.add_done_callback(lambda _: task.cancelled() or task.exception())  # asyncio would log an unread error's text.
                await asyncio.wait([task], timeout=self.grace_seconds)
        raise OutOfTime

    def enforce_in_thread[T](self, function: Callable[[], T]) -> T:
        """Stops waiting for a blocking function at the deadline. The function itself goes on."""
        if self._at is None:
            return function()
        future = in_thread(function)
        if not futures.wait([future], self.seconds_left()).done:
            raise OutOfTime
        return future.result()
