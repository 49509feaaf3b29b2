"""Puts a task into the SQLAlchemy transaction that `tasks_in` names."""

import sys
from dataclasses import replace
from functools import partial
from typing import Any

from sqlalchemy import Connection, Engine
from sqlalchemy.orm import Session

from .._adapters.base import has_failed
from .._adapters.sqlalchemy import flush, mark_changed_for_zope
from .._adapters.sqlalchemy_binds import writer_of
from .._adapters.sqlalchemy_close import has_written, watch_close
from .._adapters.sqlalchemy_events import follow_transactions, hand_to_connections, write_task
from .._adapters.sqlalchemy_transactions import JoinedTask, Owner, follows_commit, latest, level_of, session_of, top_of
from .._handling import running_handler
from .._outbox import Outbox
from .._scopes import current_caller
from ._task import FAILED, Join, Task, cannot_join, join_connection

_AFTER_COMMIT = (
    "it follows the session's commit, so a crash or the next rollback would lose it. Send it before that commit, for example by "
    "changing commit() to flush(). If it belongs to a later change or to none, send it after that change or in a session.begin() block"
)


class SqlAlchemyDatabase:
    def __init__(self, outbox: Outbox) -> None:
        if not isinstance(outbox, Outbox):
            raise TypeError("outbox must be an Outbox, also for an async engine")
        self._outbox = outbox
        follow_transactions()

    def find(self) -> Join:
        raise cannot_join("it has use_outbox=True, so it needs `with tasks_in(session):` around its call, in the same thread")

    def has_transaction(self) -> bool:
        return any(latest[it].state == "open" and latest[it].opener() is current_caller() for key in latest.keyrefs() if (it := key()))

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
    handling, is_after_commit = running_handler(), follows_commit(owner) and not _has_function_written(owner)
    if is_after_commit and not (handling and bind is handling.connection):  # A handler's commit was only a savepoint.
        raise cannot_join(_AFTER_COMMIT)
    if _needs_await(bind):  # `delay` can't await.
        if not owner.in_transaction():
            owner.begin()
            latest[owner].is_exclusive, latest[owner].follows_commit = False, is_after_commit  # As if a statement had begun it
        level_of(owner).waiting_tasks.append(replace(joined, bind=None if owner is bind else bind))
        hand_to_connections(level_of(owner))
    else:
        # With commit order, a group's lock must come after the row locks, or it could deadlock.
        # Without a group, a flush could only hurt, because a new row may lack the task's id.
        if task.messages[0].message_group is not None:
            flush(owner)
        write_task(owner.connection(bind_arguments={"bind": bind}) if isinstance(owner, Session) else owner, joined)
        mark_changed_for_zope(owner)
    if is_after_commit and handling:
        handling.tasks_of_commits.append(joined)


def _has_function_written(session: Owner) -> bool:
    """Only Postgres knows. Where `delay` can't ask, a function's call counts as a write."""
    connections = latest[session].connections if top_of(session) else ()
    return any("function" in level_of(session).kinds() and (_needs_await(it) or has_written(it)) for it in connections)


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
