"""Follows SQLAlchemy's transactions and savepoints. The inbox has three more listeners, in `_inbox/sqlalchemy_{session,shared}.py`.

The listeners serve four purposes:

- They keep each connection's and session's stack of levels, so that a late call is refused.
- They pass a level's `wakers` outwards, or drop them with a savepoint. `wake_after_commit` sends the wake after the real COMMIT.
- They note each level's `work`, so that a commit or a close can't separate a message from its change.
- They write the Celery tasks that wait for a statement, and send those of a transaction that is closed without a change.
"""

import sys
import threading
from collections.abc import Callable, Generator
from contextlib import contextmanager, suppress
from functools import cache, partial
from typing import Any, cast
from weakref import WeakKeyDictionary

from sqlalchemy import Connection, Engine, event
from sqlalchemy.orm.session import Session, SessionTransaction, SessionTransactionOrigin

from .._errors import NotCommitted, NotInTransaction
from .._handling import running_handler
from .._scopes import current_caller, stack_of
from .._wake import Waker
from .base import has_failed
from .sqlalchemy_binds import WHAT_TO_PASS
from .sqlalchemy_close import has_written, is_rolling_back, refuse_lost_messages, surviving_tasks
from .sqlalchemy_transactions import (
    CHANGES,
    KIND_OPTION,
    JoinedTask,
    Level,
    Owner,
    Transaction,
    kind_of,
    latest,
    level_of,
    session_of,
    top_of,
)

_waking: WeakKeyDictionary[object, Level] = WeakKeyDictionary()  # The transaction of each pooled connection that owes a wake


@cache
def follow_transactions() -> None:
    event.listen(Session, "after_transaction_create", _session_began)
    event.listen(Session, "after_begin", _session_connected, insert=True)  # Before the application's hooks, which may send tasks.
    event.listen(Session, "before_commit", _session_commits)
    event.listen(Session, "after_commit", _session_committed, insert=True)
    event.listen(Session, "after_rollback", _session_rolled_back)
    event.listen(Session, "after_transaction_end", _session_ended)
    for suffix in ("", "_twophase"):
        event.listen(Engine, f"begin{suffix}", lambda connection, *_: _begin(connection, is_explicit=False))
        event.listen(Engine, f"commit{suffix}", _connection_commits)
        event.listen(Engine, f"rollback{suffix}", _connection_rolls_back)
    event.listen(Engine, "prepare_twophase", _finish_writing)
    event.listen(Engine, "savepoint", _connection_begins_savepoint)
    event.listen(Engine, "release_savepoint", lambda connection, *_: _end_savepoint(connection, is_kept=True))
    event.listen(Engine, "rollback_savepoint", _connection_undoes_savepoint)
    event.listen(Engine, "before_cursor_execute", _connection_executes)
    event.listen(Engine, "after_cursor_execute", _connection_executed)


def wake_after_commit(connection: Connection, waker: Waker) -> None:
    level = level_of(connection)
    level.wakers.add(waker)
    _waking[connection.connection] = cast(Level, level.root())
    if getattr(connection.dialect.do_commit, "func", None) is not _commit_and_wake:
        vars(connection.dialect)["do_commit"] = partial(_commit_and_wake, connection.dialect.do_commit)


def _commit_and_wake(commit: Callable[[Any], None], pooled_connection: Any) -> None:
    """No event follows the real COMMIT. A connection's fires before it, and a session's also fires inside an outer transaction."""
    owing = _waking.pop(pooled_connection, None)
    wakers = owing.wakers if owing and owing.state != "undone" and not has_failed(pooled_connection.driver_connection) else ()
    commit(pooled_connection)
    for waker in wakers:
        waker.wake()


def _session_began(session: Session, transaction: SessionTransaction) -> None:
    if transaction.parent is None:
        _begin(session, is_explicit=transaction.origin is SessionTransactionOrigin.BEGIN)
    elif transaction.nested:
        _begin_savepoint(session)


def _session_connected(session: Session, transaction: SessionTransaction, connection: Connection) -> None:
    level = top_of(session)
    if level is None:
        return
    level_of(connection)
    latest[connection].of_session = latest[session]
    # A session that is in a savepoint connects each outer level first.
    inner = session.get_nested_transaction()
    while inner and inner is not transaction and level.parent:
        inner, level = inner.parent, cast(Level, level.parent)
    level.connections.add(connection)
    hand_to_connections(level)


def hand_to_connections(level: Level) -> None:
    """Moves a session's waiting tasks to the connections that it has taken for them."""
    tasks, level.waiting_tasks = level.waiting_tasks, []
    for task in tasks:
        holder = next((level_of(it) for it in level.connections if task.bind in (it, it.engine)), level)
        holder.waiting_tasks.append(task)
        if holder is not level:
            task.bind = None


def _session_commits(session: Session) -> None:
    if level := top_of(session):
        if not level.parent:
            level.check_complete()
            latest[session].ids_after_commit.clear()  # If the commit fails, that is the error to report.
        for bind in {task.bind for task in level.waiting_tasks}:
            session.connection(bind_arguments={"bind": bind})
        for connection in list(level.connections):  # Before the first of them commits
            run_pending_writes(connection)


def _session_committed(session: Session) -> None:
    if level := top_of(session):
        level.state = "kept"


def _session_rolled_back(session: Session) -> None:
    """A flush that fails rolls back at once, but the level ends only later."""
    if level := top_of(session):
        level.note_rollback()


def _session_ended(session: Session, transaction: SessionTransaction) -> None:
    level = top_of(session)
    if level and transaction.nested:
        _end_savepoint(session, is_kept=level.state == "kept")
        hand_to_connections(level_of(session))
    elif level and transaction.parent is None and (ended := _end(session, is_kept=level.state == "kept")):
        tasks = ended.waiting_tasks if ended.state == "kept" else surviving_tasks(session, ended)
        refuse_lost_messages(ended)
        for task in tasks:
            if isinstance(task.bind, Connection) and task.bind.in_transaction():  # The outer transaction decides.
                level_of(task.bind).waiting_tasks.append(task)
            else:
                task.send_directly()


def _connection_executes(connection: Connection, _cursor: object, statement: str, _values: object, context: Any, _is_many: bool) -> None:
    if not statement.startswith("ROLLBACK"):  # It would undo them.
        run_pending_writes(connection)
    own_kind = context.execution_options.get(KIND_OPTION) if context else None
    kind = "message" if own_kind == "change" else own_kind or kind_of(statement)
    for work in _work_of(connection):
        work.add((connection.engine, "attempt" if kind == "change" else kind))


def _connection_executed(connection: Connection, cursor: Any, *_: object) -> None:
    for work in _work_of(connection):
        if (connection.engine, "attempt") in work:
            work.remove((connection.engine, "attempt"))
            work.add((connection.engine, "change" if cursor.rowcount else "other"))


def _work_of(connection: Connection) -> list[set[tuple[Engine | None, str]]]:
    """A statement counts for its connection, and for the session that is using it."""
    session = session_of(connection)
    return [level.work for level in (top_of(connection), session and top_of(session)) if level]


def _connection_begins_savepoint(connection: Connection, *_: object) -> None:
    run_pending_writes(connection)
    _begin_savepoint(connection)


def _connection_undoes_savepoint(connection: Connection, *_: object) -> None:
    if (level := top_of(connection)) and level.parent and is_rolling_back():
        level.note_rollback()
    _end_savepoint(connection, is_kept=False)


def _connection_commits(connection: Connection, _xid: object = None, is_prepared: bool = False) -> None:
    with _rolling_back_on_error(connection):
        while (level := top_of(connection)) and level.parent:
            _end_savepoint(connection, is_kept=True)
        if level:
            level.check_complete()
        if not is_prepared:
            _finish_writing(connection)
        if (session := session_of(connection)) is not None and not session.twophase:
            _refuse_separate_commits(latest[session])
        if ended := _end(connection, is_kept=True):
            _send_after_session(connection, [task for task in ended.written_tasks if not task.is_stored])


def _refuse_separate_commits(transaction: Transaction) -> None:
    """A session has flushed when its first connection commits, so only then are all its changes known."""
    with_message = {engine for engine, kind in transaction.work if kind in ("message", "task")}
    changed = {engine for engine, kind in transaction.work if kind in CHANGES}
    apart = [it for it in transaction.connections if changed and it.engine in with_message - changed and top_of(it)]
    if not all((it.engine, "function") in transaction.work and has_written(it) for it in apart):
        raise NotCommitted(f"the session has its change on one connection, and its message or task on another, so {WHAT_TO_PASS}")


def _finish_writing(connection: Connection, *_: object) -> None:
    """With AUTOCOMMIT, no write is left for an inbox to refuse."""

    def query(sql: str) -> object:
        return connection.exec_driver_sql(sql, execution_options={KIND_OPTION: "read"}).scalar()

    run_pending_writes(connection)
    if (handling := running_handler()) and connection.dialect.name == "postgresql" and handling.is_other_connection(connection, query):
        handling.refuse_writes(query)


def _connection_rolls_back(connection: Connection, *_: object) -> None:
    with _rolling_back_on_error(connection):
        ended = _end(connection, is_kept=False)
        if ended and (ended.written_tasks or ended.waiting_tasks or ended.doubtful_tasks) and not is_rolling_back():
            _send_after_session(connection, surviving_tasks(connection, ended, partial(has_written, connection)))
            ended.is_closed_normally = sys.exception() is None
            refuse_lost_messages(ended)


def _send_after_session(connection: Connection, tasks: list[JoinedTask]) -> None:
    """A session that owns the connection ends next, and knows of its other connections' changes."""
    session = session_of(connection)
    if session is not None and not isinstance(session.bind, Connection):
        latest[session].waiting_tasks += tasks
    else:
        for task in tasks:
            task.send_directly()


@contextmanager
def _rolling_back_on_error(connection: Connection) -> Generator[None]:
    """SQLAlchemy assumes that a commit or a rollback has ended the transaction, even if a listener raised."""
    try:
        yield
    except BaseException:
        if not connection.invalidated:
            try:
                connection.connection.rollback()
            except BaseException:
                connection.invalidate()
        _end(connection, is_kept=False)
        raise


def run_pending_writes(connection: Connection, *_: object) -> None:
    level = top_of(connection)
    while level and (tasks := level.waiting_tasks):
        level.waiting_tasks = []  # Removed first, because each write is a statement too.
        for index, task in enumerate(tasks):
            try:
                write_task(connection, task)
            except BaseException:
                level.waiting_tasks = tasks[index:]  # Even if the error is caught, the data can't commit without these.
                raise


def write_task(connection: Connection, task: JoinedTask) -> None:
    task.is_stored = task.write(connection)
    level_of(connection).written_tasks.append(task)


def _begin(owner: Owner, *, is_explicit: bool) -> None:
    _end(owner, is_kept=False)  # A BEGIN that failed has left its level open.
    stack, caller, transaction = stack_of(owner), current_caller(), Transaction(owner, is_explicit=is_explicit)
    stack.push(transaction)
    # Any statement of an abandoned branch begins a transaction. That is not the one which the branch meant.
    if not isinstance(caller, threading.Thread) and (is_explicit or not stack.is_abandoned(caller)):
        stack.remember(transaction)


def _begin_savepoint(owner: Owner) -> None:
    stack, caller, level = stack_of(owner), current_caller(), Level(is_exclusive=True)
    if stack.top:
        with suppress(NotInTransaction):  # Only a call of the outbox raises it.
            is_own = stack.meant_by(caller, has_transaction=True) is stack.top or not stack.top.is_held_against(caller)
            if is_own and not isinstance(caller, threading.Thread):
                stack.remember(level)
        if stack.remembered() is not level:
            level.opener = stack.top.opener  # It is part of another task's scope.
        stack.push(level)


def _end_savepoint(owner: Owner, *, is_kept: bool) -> None:
    stack, level = stack_of(owner), top_of(owner)
    if level is None or level.parent is None:
        return
    parent = cast(Level, level.parent)
    if stack.remembered() is level:
        level.was_ended_for_opener = current_caller() is not level.opener()
        stack.remember(parent)
    parent.work |= level.work
    if is_kept:
        parent.failure = parent.failure or level.failure
        parent.wakers |= level.wakers
        parent.waiting_tasks += level.waiting_tasks
        parent.written_tasks += level.written_tasks
    else:  # If it was only closed, its tasks are written again.
        parent.waiting_tasks += surviving_tasks(owner, level, lambda: "function" in level.kinds())
    stack.pop(is_kept=is_kept)


def _end(owner: Owner, *, is_kept: bool) -> Transaction | None:
    stack = stack_of(owner)
    if stack.top is None:
        return None
    root, remembered = latest[owner], stack.remembered()
    if remembered and remembered.root() is root and current_caller() is not root.opener():
        # `async with session` closes it in a new task. The opener may go on after that, but a rollback abandons its branches.
        is_forgotten = stack.forget_in_opener(root)
        root.was_ended_for_opener = is_kept or not is_forgotten
    while stack.top is not root:
        _end_savepoint(owner, is_kept=is_kept)
    stack.remember(None)
    stack.pop(is_kept=is_kept)
    return root
