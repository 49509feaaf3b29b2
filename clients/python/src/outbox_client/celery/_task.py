"""A call of `send_task`, and what happens to its task if that can't join a transaction."""

from __future__ import annotations

import sys
import traceback
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any, Literal

from .. import _calls
from .._adapters import sync_adapter_for
from .._errors import MessageRefused, NotInTransaction, SetupError, is_aborted
from .._message import Message, Options
from .._outbox import Outbox
from .._wake import log

FAILED = "its transaction has failed"
ROLLED_BACK = "its transaction or savepoint was rolled back"
NO_COMMIT = "its session or connection was closed without a commit"
_CONNECTION_LOST = "the connection was lost during the commit"
_READ_ONLY = "tasks_in leads to a read-only connection, so give it the writer's"
_OBSTACLES = {
    "missing": "the database has no outbox yet, or one that is too old, so run the migrations",
    "renamed": "the outbox's schema was renamed or copied, so run `outbox migrate`",
    "forbidden": "the login needs: GRANT outbox_producer TO your_login",
}
_LIBRARIES = ("outbox_client", "celery", "kombu", "django", "sqlalchemy", "asgiref", "anyio", "starlette", "fastapi")
_WRAPPERS = ("sentry_sdk", "ddtrace", "opentelemetry", "newrelic", "wrapt", "contextlib", "concurrent", "threading")


class CannotJoin(Exception):
    """The task must go straight to the broker, although that may separate it from its data. The text says why."""


@dataclass
class Outlook:
    """What Postgres says of a transaction before a task joins it."""

    has_written: bool = False
    is_read_only: bool = False
    has_autocommit: bool = False
    obstacle: str | None = None


def ask_postgres(outbox: Outbox, connection: Any, *, needs_transaction: bool = True) -> Outlook:
    call = _calls.Call("task_outlook", {"schema": outbox._schema}, str.split, r"(true|false) \w+", needs_transaction=needs_transaction)
    try:
        has_written, state = sync_adapter_for(connection).run(call, outbox._schema)
    except NotInTransaction:
        return Outlook(has_autocommit=True)
    except SetupError as error:
        return Outlook(obstacle=str(error))
    except Exception as error:
        if is_aborted(error) or getattr(error, "connection_invalidated", False):  # SQLAlchemy will refuse the commit.
            return Outlook(has_written=True, obstacle=FAILED)
        raise
    return Outlook(has_written=has_written == "true", is_read_only=state == "read_only", obstacle=_OBSTACLES.get(state))


class Origin:
    """The application's line that sends a task."""

    def __init__(self, task_name: str, warned_lines: set[str], *, is_strict: bool, is_in_tasks_in: bool) -> None:
        self.is_in_tasks_in = is_in_tasks_in
        self._task_name = task_name
        self._warned_lines = warned_lines
        self._is_strict = is_strict
        self._ends: set[str] = set()
        self.line = f"a call of {task_name!r} by a library"
        for frame, number in traceback.walk_stack(sys._getframe()):
            if frame.f_globals.get("__name__", "").partition(".")[0] not in _LIBRARIES + _WRAPPERS:
                self.line = f"{frame.f_code.co_filename}:{number}"
                break

    def warn(self, reason: object) -> None:
        text = (
            f"{self.line}: the task {self._task_name!r} skips the outbox, so it does not commit or roll back with its data: {reason}. "
            "To choose yourself, use tasks_in(...) or send_directly() of outbox_client.celery"
        )
        if self._is_strict:
            raise NotInTransaction(text) from None
        self._warn_once(self.line, text)

    def warn_of_unknown_name(self) -> None:
        """It never raises, because the task may well be another service's."""
        text = (
            f"{self.line}: the task {self._task_name!r} skips the outbox, because this process doesn't know its use_outbox. "
            "Import its module, or pass use_outbox=True or False in the call"
        )
        self._warn_once(f"unknown {self._task_name}", text)

    def warn_of_unseen_rollback(self) -> None:
        text = (
            f"{self.line}: if this transaction rolls back, the task {self._task_name!r} is dropped without a warning. "
            "To have that logged, open the transaction with outbox.transaction(connection)"
        )
        self._warn_once(f"{self.line} rollback", text)

    def _warn_once(self, key: str, text: str) -> None:
        if key not in self._warned_lines:
            self._warned_lines.add(key)
            log.warning("%s", text)

    def report_lost(self, reason: str) -> None:
        """Logs every time, because this is the task's only trace. It is no error: the task's data was rolled back too."""
        log.warning("%s: the task %r was not sent: %s", self.line, self._task_name, reason)

    def report_in_doubt(self, reason: str = _CONNECTION_LOST) -> None:
        log.warning("%s: the task %r may not have been sent: %s", self.line, self._task_name, reason)

    def report_closed(self) -> None:
        self.report_lost(f"{NO_COMMIT}, which rolled back any changes")

    def note_end(self, end: Literal["own commit", "other rollback"]) -> None:
        """A task joins one transaction, but its data may be in another database's. Either may end first."""
        if self._ends and end not in self._ends:
            log.warning("%s: the task %r was sent, but another database's transaction was rolled back", self.line, self._task_name)
        self._ends.add(end)


@dataclass(eq=False)
class Task:
    """A task that Celery has published. It has a message for each of its queues, which is usually one."""

    origin: Origin
    messages: list[Message]
    publish_to_broker: Callable[[], None]
    is_published: bool = False

    def write(self, outbox: Outbox, connection: Any, outlook: Outlook | None = None) -> None:
        """Enqueues it, or else sends it directly. A refusal leaves the transaction usable."""
        outlook = outlook or ask_postgres(outbox, connection)
        if outlook.is_read_only or outlook.has_autocommit:
            if self.origin.is_in_tasks_in and outlook.is_read_only:
                self.origin.warn(_READ_ONLY)
            return self.send_directly()
        try:
            if outlook.obstacle:
                raise CannotJoin(outlook.obstacle)
            for call in [_enqueue(message) for message in self.messages]:
                sync_adapter_for(connection).run(call, outbox._schema, outbox._waker)
        except CannotJoin as reason:
            self.origin.warn(reason)
            self.send_directly()

    def send_directly(self) -> None:
        self.publish_to_broker()
        self.is_published = True


Join = Callable[[Task], None]  # Puts a task into one transaction.


def _enqueue(message: Message) -> _calls.Call[int]:
    call = _calls.enqueue(message)
    try:
        arguments = dict.fromkeys(sorted(Options.__optional_keys__)) | call.make_arguments()
    except MessageRefused as refusal:
        raise CannotJoin(f"its {refusal}") from None
    return replace(call, name="enqueue_task", arguments=arguments, read=_read_id, pattern=".+")


def _read_id(text: str) -> int:
    if not text.isdecimal():
        raise CannotJoin(f"its {text}")
    return int(text)
