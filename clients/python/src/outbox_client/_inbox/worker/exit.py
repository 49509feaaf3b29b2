"""Ends a process that a hung handler keeps alive. No platform would restart it."""

import logging
import os
import sys
import time
import traceback
from threading import Event

from .. import logs

_PAUSE_SECONDS, _N_CHECKS = 3, 10
# Python, `asyncio.run` and a pool's block wait here for threads to end.
_WAITS = {("threading", "_shutdown"), ("concurrent.futures.thread", "shutdown")}


def end_process_if_stuck(has_raised: Event) -> None:
    """A program that catches the worker's error and goes on, as a test does, is left alone."""
    before: set[object] = set()
    for _ in range(_N_CHECKS):
        time.sleep(_PAUSE_SECONDS)
        obstacles = _waits_for_threads() if has_raised.is_set() else {"a handler blocks the event loop"}
        if not before.isdisjoint(obstacles):
            logs.write(logging.ERROR, "ending the process, because a hung handler keeps it alive", {})
            os._exit(1)
        before = set(obstacles)


def _waits_for_threads() -> set[object]:
    frames = (frame for innermost in sys._current_frames().values() for frame, _ in traceback.walk_stack(innermost))
    return {frame for frame in frames if (frame.f_globals.get("__name__"), frame.f_code.co_name) in _WAITS}
