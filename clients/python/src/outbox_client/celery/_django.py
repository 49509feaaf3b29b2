"""Finds the Django transaction that a task belongs to."""

from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar, copy_context
from functools import cache, partial
from typing import Any
from weakref import WeakKeyDictionary

from django.core.exceptions import SynchronousOnlyOperation
from django.db import connections, transaction
from django.db.backends.base.base import BaseDatabaseWrapper

from .._adapters import sync_adapter_for
from .._adapters.base import has_failed
from .._adapters.django import is_in_own_atomic
from .._adapters.driver import Driver
from .._frames import is_called_from
from .._handling import running_handler
from ..django._settings import configured_outbox
from ._task import FAILED, Join, Task, cannot_join, join_connection

# Django hides a thread's connections from the async code that the thread calls, but that code inherits this variable.
# It has each connection on which the caller has begun a transaction, and a token for that transaction.
_begun: ContextVar[dict[BaseDatabaseWrapper, object]] = ContextVar("outbox_client.celery.begun")
_latest_tokens: WeakKeyDictionary[BaseDatabaseWrapper, object] = WeakKeyDictionary()
_was_begun_in_hook: WeakKeyDictionary[BaseDatabaseWrapper, bool] = WeakKeyDictionary()


class DjangoDatabase:
    def __init__(self, alias: str) -> None:
        self._alias = alias
        _follow_atomic()

    def find(self) -> Join:
        if self._alias not in connections:
            raise cannot_join(f"use_django names the database {self._alias!r}, which is not in DATABASES")
        if connections[self._alias].in_atomic_block:
            return self.given(connections[self._alias])
        for connection in connections.all(initialized_only=True):
            if _decides_callers_change(connection):
                raise cannot_join(f"the open transaction is on the database {connection.alias!r}, but use_django names {self._alias!r}")
            if not connection.in_atomic_block and not _has_autocommit(connection):
                raise cannot_join(f"the database {connection.alias!r} has autocommit off, so the call needs transaction.atomic() around it")
        if _callers_blocks() and not _is_in_commit_hook():
            raise cannot_join("async code can't join the atomic block around it, so use: await sync_to_async(task.delay)()")
        if running_handler() and not _is_in_commit_hook():
            raise cannot_join("it would commit before the handler does, so it needs `with tasks_in(...):` and the handler's connection")
        return partial(_store_alone, self._alias)

    def has_transaction(self) -> bool:
        return any(map(_decides_callers_change, [*connections.all(initialized_only=True), *_callers_blocks()]))

    def given(self, connection: Any) -> Join:
        adapter = sync_adapter_for(connection)
        if isinstance(adapter, Driver):
            return partial(join_connection, configured_outbox(self._alias), connection)
        if not adapter.has_begun():
            if _is_in_commit_hook():
                return partial(_store_alone, connection.alias)
            raise cannot_join(f"the database {connection.alias!r} has no atomic block open")
        if connection.needs_rollback or has_failed(connection.connection):
            raise cannot_join(FAILED)
        return lambda task: join_connection(configured_outbox(connection.alias), connection, task)


def _store_alone(alias: str, task: Task) -> None:
    try:
        with transaction.atomic(alias):
            join_connection(configured_outbox(alias), connections[alias], task)
    except SynchronousOnlyOperation:  # Async code waits for a thread, as it would for the broker.
        with ThreadPoolExecutor(1) as thread:
            stored = thread.submit(copy_context().run, _store_alone, alias, task)
            thread.submit(connections.close_all)
        stored.result()


@cache
def _follow_atomic() -> None:
    """No hook tells who has opened a block. In Channels, all consumers share one connection."""
    enter = transaction.Atomic.__enter__

    def noting_enter(block: transaction.Atomic) -> None:
        connection = transaction.get_connection(block.using)
        if not is_in_own_atomic(connection):
            _latest_tokens[connection], _was_begun_in_hook[connection] = object(), _is_in_commit_hook()
            _begun.set(_callers_blocks() | {connection: _latest_tokens[connection]})
        enter(block)

    transaction.Atomic.__enter__ = noting_enter  # type: ignore[method-assign]


def _callers_blocks() -> dict[BaseDatabaseWrapper, object]:
    return {it: token for it, token in _begun.get({}).items() if is_in_own_atomic(it) and _latest_tokens[it] is token}


def _decides_callers_change(connection: BaseDatabaseWrapper) -> bool:
    """A hook's data is committed, even if another database's block is still open around it, as with ATOMIC_REQUESTS."""
    return is_in_own_atomic(connection) and (_was_begun_in_hook.get(connection, False) or not _is_in_commit_hook())


def _is_in_commit_hook() -> bool:
    return is_called_from("django", "run_and_clear_commit_hooks")


def _has_autocommit(connection: BaseDatabaseWrapper) -> bool:
    """Django's `get_autocommit` would connect."""
    return bool(connection.settings_dict["AUTOCOMMIT"] if connection.connection is None else connection.autocommit)
