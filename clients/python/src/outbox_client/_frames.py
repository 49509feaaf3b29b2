"""Reads the call stack, where a library has no hook that says who is calling. contributing/packages.md lists each use."""

import sys
from collections.abc import Iterator
from types import FrameType


def callers() -> Iterator[tuple[str, str, FrameType]]:
    """Each frame with the names of its module and its function, the innermost first."""
    frame: FrameType | None = sys._getframe(1)
    while frame:
        yield frame.f_globals.get("__name__", ""), frame.f_code.co_name, frame
        frame = frame.f_back


def is_called_from(package: str, function: str | None = None) -> bool:
    return any(f"{module}.".startswith(f"{package}.") and function in (None, name) for module, name, _ in callers())
