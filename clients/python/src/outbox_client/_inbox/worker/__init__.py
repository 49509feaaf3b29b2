"""Runs a worker in a thread, and lets the caller's signals, interrupts and cancellations stop it in good order."""

import asyncio
import signal
import threading
from collections.abc import Callable, Generator
from concurrent import futures
from contextlib import ExitStack, contextmanager
from types import FrameType

from ..._coroutines import in_thread, resolved, run_now
from ..deadline import OutOfTime
from .exit import end_process_if_stuck
from .supervisor import TICK_SECONDS, Worker


def work(worker: Worker) -> None:
    end = in_thread(worker.run, run_now)
    run_now(_wait(worker, end, lambda: futures.wait([end], TICK_SECONDS)))


async def work_async(worker: Worker) -> None:
    loop = asyncio.get_running_loop()
    end = in_thread(worker.run, lambda steps: asyncio.run_coroutine_threadsafe(steps, loop).result())
    await _wait(worker, end, lambda: asyncio.sleep(TICK_SECONDS))


async def _wait(worker: Worker, end: futures.Future[None], pause: Callable[[], object]) -> None:
    """It wakes up often, because Python handles a signal only when the main thread runs."""
    has_raised = threading.Event()
    end.add_done_callback(lambda _: isinstance(end.exception(), OutOfTime) and in_thread(end_process_if_stuck, has_raised))
    with _on_sigterm(worker.stop), ExitStack() as afterwards:
        afterwards.callback(has_raised.set)
        try:
            while not end.done():
                await resolved(pause())
        finally:  # After Ctrl-C or a cancellation. A second one ends this wait too.
            worker.stop()
            while not end.done():
                await resolved(pause())
    end.result()


@contextmanager
def _on_sigterm(stop: Callable[[], None]) -> Generator[None]:
    """The application's own handler still runs, so that a web server around the worker stops too."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    before, is_over = signal.getsignal(signal.SIGTERM) or signal.SIG_DFL, False

    def handle(number: int, frame: FrameType | None) -> None:
        stop()
        if callable(before):
            before(number, frame)
        elif is_over:  # A worker that started later and ended later has put this function back.
            signal.signal(number, before)
            signal.raise_signal(number)

    signal.signal(signal.SIGTERM, handle)
    try:
        yield
    finally:
        is_over = True
        if signal.getsignal(signal.SIGTERM) is handle:
            signal.signal(signal.SIGTERM, before)
