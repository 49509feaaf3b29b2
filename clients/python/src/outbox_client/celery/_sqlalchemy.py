"""Puts a task into the SQLAlchemy transaction that `tasks_in` names."""

import sys
from collections.abc import Iterable
from dataclasses import replace
from functools import partial
from typing import Any

from sqlalchemy import Connection, Engine
from sqlalchemy.orm import Session

from .._adapters.base import has_failed
from .._adapters.sqlalchemy import flush, mark_changed_for_zope
from .._adapters.sqlalchemy_binds import writer_of
from .._adapters.sqlalchemy_close import watch_close
from .._adapters.sqlalchemy_events import follow_transactions, hand_to_connections, write_task
from .._adapters.sqlalchemy_transactions import JoinedTask, Owner, latest, level_of, session_of, top_of
from .._outbox import Outbox
from .._scopes import current_caller
from ._task import FAILED, Join, Task, cannot_join, join_connection


class SqlAlchemyDatabase:
    needs_opt_in = True

    def __init__(self, engines: Iterable[Any], outbox: Outbox) -> None:
        self._engines = [getattr(engine, "sync_engine", engine) for engine in engines]
        if not self._engines or not all(isinstance(engine, Engine) for engine in self._engines):
            raise TypeError("use_sqlalchemy needs the Engine or AsyncEngine of the outbox's database")
        if not isinstance(outbox, Outbox):
            raise TypeError("outbox must be an Outbox, also for an async engine")
        self._outbox = outbox
        follow_transactions()

    def find(self) -> Join | None:
        raise cannot_join("it has use_outbox=True, so it needs `with tasks_in(session):` around its call, in the same thread")

    def has_transaction(self) -> bool:
        pools = [engine.pool for engine in self._engines]  # execution_options() copies an engine, but shares its pool.
        connections = [it for key in latest.keyrefs() if isinstance(it := key(), Connection) and it.engine.pool in pools]
        return any(latest[it].state == "open" and latest[it].opener() is current_caller() for it in connections)

    def given(self, connection: Any) -> Join:
        owner = connection() if hasattr(connection, "registry") else connection  # A scoped session returns its session.
        owner = getattr(owner, "sync_session", None) or getattr(owner, "sync_connection", owner)
        return partial(_join if isinstance(owner, Owner) else join_connection, self._outbox, owner)


def _join(outbox: Outbox, owner: Owner, task: Task) -> None:
    bind = writer_of(owner) if isinstance(owner, Session) else owner
    joined = JoinedTask(task.messages[0].message_type, partial(task.write, outbox), task.send_directly)
    if (session := session_of(owner)) is not None:
        watch_close(session, sys.exc_info()[1])
    if (level := top_of(owner)) and level.state == "kept":  # In `after_commit`, a session allows no statement.
        level.waiting_tasks.append(replace(joined, bind=bind))
        return

    _require_usable(owner, bind)
    if _needs_await(bind):  # `delay` can't await.
        if not owner.in_transaction():
            owner.begin()
            latest[owner].is_exclusive = False  # As if a statement had begun it
        level_of(owner).waiting_tasks.append(replace(joined, bind=None if owner is bind else bind))
        hand_to_connections(level_of(owner))
        return
    # With commit order, a group's lock must come after the row locks, or it could deadlock.
    # Without a group, a flush could only hurt, because a new row may lack the task's id.
    if task.messages[0].message_group is not None:
        flush(owner)
    write_task(owner.connection(bind_arguments={"bind": bind}) if isinstance(owner, Session) else owner, joined)
    mark_changed_for_zope(owner)


def _require_usable(owner: Owner, bind: Engine | Connection) -> None:
    """Runs no statement, so an async task is refused at its call too."""
    if isinstance(owner, Session) and not owner.is_active:
        raise cannot_join(FAILED)
    taken = latest[owner].connections if top_of(owner) else ()
    for connection in [bind] if isinstance(bind, Connection) else [it for it in taken if it.engine is bind]:
        if connection.invalidated or has_failed(connection.connection.driver_connection):
            raise cannot_join(FAILED)
        if getattr(connection.connection.dbapi_connection, "autocommit", False) is True:
            raise cannot_join("its connection has AUTOCOMMIT, so there is no transaction")


def _needs_await(bind: Engine | Connection) -> bool:
    if not bind.dialect.is_async:
        return False
    from greenlet import getcurrent  # Only async engines need it.

    return not type(getcurrent()).__module__.startswith("sqlalchemy.")  # As it is in `run_sync` and in events
