"""Reports how a Django transaction ends. Django has no rollback hook, so this wraps four methods of the connection."""

from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any

from .._adapters.base import has_failed
from .._adapters.django import is_from_test
from .._scopes import Outcome


def at_end(connection: Any, action: Callable[[Outcome], None]) -> None:
    """Calls the action once the work that the open transaction does now is committed or undone, except by the end of a TestCase."""
    if not hasattr(connection, "_outbox_watcher"):
        connection._outbox_watcher = _Watcher(connection)
    connection._outbox_watcher.wrap_methods()
    savepoints = [None, *connection.savepoint_ids]
    of_test = {name for name, block in zip(reversed(savepoints), reversed(connection.atomic_blocks), strict=False) if is_from_test(block)}
    connection._outbox_watcher.waiting.append(_Waiting(action, connection.savepoint_state, of_test))


@dataclass
class _Waiting:
    action: Callable[[Outcome], None]
    last_savepoint: int  # Django numbers them.
    savepoints_of_test: set[str | None]  # None stands for the whole transaction.


class _Watcher:
    def __init__(self, connection: Any) -> None:
        self.waiting: list[_Waiting] = []
        self._connection = connection
        self._original: dict[str, Callable[..., None]] = {}

    def wrap_methods(self) -> None:
        """Wraps a method again if the end of a test's patch has put Django's own back."""
        for name in ("commit", "rollback", "savepoint_rollback", "close"):
            method = getattr(self._connection, name)
            if name not in self._original or getattr(method, "__func__", None) is getattr(type(self._connection), name):
                self._original[name] = method
                setattr(self._connection, name, getattr(self, name))

    def commit(self) -> None:
        is_aborted = has_failed(self._connection.connection)
        self._original["commit"]()  # If this fails, Django rolls back.
        self._end("rolled back" if is_aborted else "committed")

    def rollback(self) -> None:
        self._original["rollback"]()  # If this fails, Django closes the connection.
        self._end("rolled back")

    def savepoint_rollback(self, sid: str) -> None:
        self._original["savepoint_rollback"](sid)
        if (number := str(sid).rpartition("_x")[2]).isdecimal():
            self._end("rolled back", sid, int(number))

    def close(self) -> None:
        self._original["close"]()
        self._end("closed")

    def _end(self, outcome: Outcome, savepoint: str | None = None, number: int = 0) -> None:
        with ExitStack() as each_even_after_an_error:
            while self.waiting and self.waiting[-1].last_savepoint >= number:
                ended = self.waiting.pop()
                if savepoint not in ended.savepoints_of_test:
                    each_even_after_an_error.callback(ended.action, outcome)
