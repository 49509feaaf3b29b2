"""Finds the Django transaction that a task belongs to."""

import sys
import traceback
import weakref
from contextvars import ContextVar
from functools import partial
from typing import Any

from django.db import connections
from django.db.backends.base.base import BaseDatabaseWrapper
from django.db.backends.signals import connection_created
from django.utils.connection import ConnectionProxy

from .._adapters import sync_adapter_for
from .._adapters.base import has_failed
from .._adapters.django import is_in_own_atomic
from .._adapters.driver import Driver
from .._outbox import Outbox
from .._scopes import Outcome
from ..django._settings import configured_outbox
from ._django_outcomes import at_end
from ._driver import join_driver
from ._task import FAILED, ROLLED_BACK, CannotJoin, Join, Origin, Task

# Django hides a thread's connections from the async code that the thread calls. That code does inherit this variable.
_inherited: ContextVar[dict[str, weakref.ref[BaseDatabaseWrapper]]] = ContextVar("outbox_client.celery.connections")


class DjangoDatabase:
    def __init__(self, alias: str) -> None:
        self._alias = alias
        connection_created.connect(_remember)

    def find(self, origin: Origin) -> Join | None:
        if self._alias not in connections:
            raise CannotJoin(f"use_django names the database {self._alias!r}, which is not in DATABASES")
        if (own := connections[self._alias]).in_atomic_block:
            for other in connections.all(initialized_only=True):
                if other is not own and is_in_own_atomic(other):
                    at_end(other, lambda outcome: None if outcome == "committed" else origin.note_end("other rollback"))
            return self.given(own)
        for connection in connections.all(initialized_only=True):
            if is_in_own_atomic(connection) and not _is_in_commit_hook():
                raise CannotJoin(f"the open transaction is on the database {connection.alias!r}, but use_django names {self._alias!r}")
            if not connection.in_atomic_block and not _has_autocommit(connection):
                raise CannotJoin(f"the database {connection.alias!r} has autocommit off, so the call needs transaction.atomic() around it")
        if any(is_in_own_atomic(reference()) for reference in _inherited.get({}).values()) and not _is_in_commit_hook():
            raise CannotJoin("async code can't join an atomic block, so if the open one is yours, use: await sync_to_async(task.delay)()")
        return None

    def has_transaction(self) -> bool:
        return self._alias in connections and is_in_own_atomic(connections[self._alias])

    def given(self, connection: Any) -> Join:
        adapter = sync_adapter_for(connection)
        if isinstance(adapter, Driver):
            return partial(join_driver, _outbox_of(self._alias), connection)
        if not adapter.has_begun():
            raise CannotJoin(f"the database {connection.alias!r} has no atomic block open")
        if connection.needs_rollback or has_failed(connection.connection):
            raise CannotJoin(FAILED)
        return partial(_write, connection)


def _outbox_of(alias: str) -> Outbox:
    try:
        return configured_outbox(alias)
    except (LookupError, ValueError) as error:  # The setting may refuse a tenant that has no outbox.
        raise CannotJoin(f"OUTBOX_SCHEMA or OUTBOX_SOURCE raised {type(error).__name__}") from None


def _write(connection: BaseDatabaseWrapper, task: Task) -> None:
    task.write(_outbox_of(connection.alias), connection)
    if not task.is_published:
        at_end(connections[connection.alias] if isinstance(connection, ConnectionProxy) else connection, partial(_report, task.origin))


def _report(origin: Origin, outcome: Outcome) -> None:
    if outcome == "committed":
        origin.note_end("own commit")
    elif outcome == "rolled back":
        origin.report_lost(ROLLED_BACK)
    else:
        origin.report_closed()


def _remember(connection: BaseDatabaseWrapper, **_: object) -> None:
    _inherited.set(_inherited.get({}) | {connection.alias: weakref.ref(connection)})


def _is_in_commit_hook() -> bool:
    """A hook's data is committed, even if another database's block is still open, as with ATOMIC_REQUESTS."""
    return any(frame.f_code.co_name == "run_and_clear_commit_hooks" for frame, _ in traceback.walk_stack(sys._getframe()))


def _has_autocommit(connection: BaseDatabaseWrapper) -> bool:
    """Django's `get_autocommit` would connect."""
    return bool(connection.settings_dict["AUTOCOMMIT"] if connection.connection is None else connection.autocommit)
