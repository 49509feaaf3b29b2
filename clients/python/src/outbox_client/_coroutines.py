"""Tools for code that serves both sync and async callers."""

import asyncio
import inspect
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from contextvars import copy_context
from threading import Thread
from typing import Any

_SECONDS_AFTER_CANCEL = 5


def run_now[T](steps: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that never suspends, without an event loop. Sync drivers share the async drivers' logic in this way."""
    try:
        steps.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a sync adapter suspended")


async def resolved(result: Any) -> Any:
    """Awaits the result of an async library's method. A sync library's is ready."""
    return await result if inspect.isawaitable(result) else result


async def uninterrupted[T](steps: Coroutine[Any, Any, T]) -> T:
    """Delays a cancellation until the steps are done, for a few seconds at most. An interrupted BEGIN would leave a transaction open."""
    task = asyncio.create_task(steps)
    cancellation, deadline = None, None
    while not task.done():
        try:
            await asyncio.wait([task])
        except asyncio.CancelledError as error:
            cancellation = error
            deadline = deadline or task.get_loop().call_later(_SECONDS_AFTER_CANCEL, task.cancel)
    if cancellation and deadline:
        deadline.cancel()
        raise cancellation from (None if task.cancelled() else task.exception())
    return task.result()


def in_thread[T](function: Callable[..., T], *arguments: object) -> Future[T]:
    """Runs it in a copy of the caller's context. Unlike an executor's thread, a hung one doesn't keep the process from ending."""
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(function(*arguments))
        except BaseException as error:
            future.set_exception(error)

    Thread(target=copy_context().run, args=[run], name="outbox-inbox", daemon=True).start()
    return future
