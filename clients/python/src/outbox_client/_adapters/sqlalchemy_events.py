"""Follows SQLAlchemy's transactions and savepoints. The inbox has three more listeners, in `_inbox/sqlalchemy_{session,shared}.py`.

The listeners serve three purposes:

- They keep each connection's and session's stack of levels, so that a late call is refused.
- They pass a level's `wakers` outwards, or drop them with a savepoint. `wake_after_commit` sends the wake after the real COMMIT.
- They run a level's `writes` and `at_end`. Only Celery's tasks add those, and `enqueue` never does. The inbox also runs pending writes.
"""

import sys
import threading
import traceback
from collections.abc import Callable, Generator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from typing import Any, cast
from weakref import WeakKeyDictionary, WeakSet, ref

from sqlalchemy import Connection, Dialect, Engine, ExceptionContext, event, inspect
from sqlalchemy.orm.session import Session, SessionTransaction, SessionTransactionOrigin

from .._errors import NotInTransaction, is_from_postgres
from .._handling import being_handled
from .._scopes import Outcome, current_caller, stack_of
from .._wake import Waker
from .base import has_failed
from .sqlalchemy_binds import bind_of
from .sqlalchemy_transactions import Level, Owner, Transaction, kind_of, latest, level_of, top_of

_waking: WeakKeyDictionary[object, Level] = WeakKeyDictionary()  # The transaction of each pooled connection that owes a wake
_wrapped_dialects: WeakSet[Dialect] = WeakSet()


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
    event.listen(Engine, "rollback_savepoint", lambda connection, *_: _end_savepoint(connection, is_kept=False))


@cache
def follow_changes() -> None:
    """Reads every statement, which only Celery and the test helpers need."""
    follow_transactions()
    event.listen(Session, "after_attach", _session_attached)
    event.listen(Engine, "before_cursor_execute", _connection_executes)
    event.listen(Engine, "handle_error", _connection_failed)


def wake_after_commit(connection: Connection, waker: Waker) -> None:
    follow_transactions()
    level = level_of(connection)
    level.wakers.add(waker)
    _waking[connection.connection] = cast(Level, level.root())
    if connection.dialect not in _wrapped_dialects:
        _wrap_commit(connection.dialect)
        _wrapped_dialects.add(connection.dialect)


def _wrap_commit(dialect: Any) -> None:
    """No event follows the real COMMIT. A connection's fires before it, and a session's also fires inside an outer transaction."""
    commit = dialect.do_commit

    def do_commit(pooled_connection: Any) -> None:
        owing = _waking.pop(pooled_connection, None)
        wakers = owing.wakers if owing and owing.state != "undone" and not has_failed(pooled_connection.driver_connection) else ()
        commit(pooled_connection)
        for waker in wakers:
            waker.wake()

    dialect.do_commit = do_commit


def _session_began(session: Session, transaction: SessionTransaction) -> None:
    if transaction.parent is None:
        _begin(session, is_explicit=transaction.origin is SessionTransactionOrigin.BEGIN)
    elif top_of(session):  # A savepoint or a flush
        latest[session].note_use()
        if transaction.nested:
            _begin_savepoint(session)


def _session_connected(session: Session, transaction: SessionTransaction, connection: Connection) -> None:
    level, bind = top_of(session), bind_of(session)
    if level is None:
        return
    level_of(connection)
    latest[connection].of_session = latest[session]
    latest[session].note_use()
    # A session that is in a savepoint connects each outer level first.
    inner = session.get_nested_transaction()
    while inner and inner is not transaction and level.parent:
        inner, level = inner.parent, cast(Level, level.parent)
    level.connections.add(connection)
    if bind in (connection, connection.engine):
        level.connection = ref(connection)
        _hand_to_connection(session, level)


def _hand_to_connection(session: Session, level: Level) -> None:
    if connection := level.connection():
        level_of(connection).writes += level.writes
        level.writes = []
        if bind_of(session) is connection:  # The outer transaction decides what is committed.
            level_of(connection).at_end |= level.at_end
            level.at_end = {}


def _session_attached(session: Session, row: Any) -> None:
    if transaction := latest.get(session):
        transaction.note_use("read" if inspect(row).has_identity else "change")


def _session_commits(session: Session) -> None:
    if (level := top_of(session)) and not level.parent:
        level.check_complete()
        if level.writes:
            session.connection(bind_arguments={"bind": bind_of(session)})


def _session_committed(session: Session) -> None:
    if level := top_of(session):
        level.state = "kept"


def _session_rolled_back(session: Session) -> None:
    """A flush that fails rolls back at once, but the level ends only later."""
    if level := top_of(session):
        _note_rollback(level)


def _note_rollback(level: Level) -> None:
    level.at_end = {key: _always(action, "rolled back") for key, action in level.at_end.items()}


def _session_ended(session: Session, transaction: SessionTransaction) -> None:
    if level := top_of(session):
        if transaction.nested:
            _end_savepoint(session, is_kept=level.state == "kept")
            if level.writes:
                _hand_to_connection(session, level_of(session))
        elif transaction.parent is None:
            _end(session, is_kept=level.state == "kept")


def _connection_executes(connection: Connection, _cursor: object, statement: str, *_: object) -> None:
    if transaction := latest.get(connection):
        run_pending_writes(connection)
        transaction.note_use(kind_of(statement))
        transaction.is_aborted = False  # This statement either fails too, or rolls back to a savepoint.


def _connection_failed(context: ExceptionContext) -> None:
    transaction = latest.get(context.connection) if context.connection else None
    if transaction is None or not (context.is_disconnect or is_from_postgres(context.original_exception)):
        return
    transaction.is_aborted = True
    if transaction.state == "kept":  # Any later statement would have begun another transaction, so this is the COMMIT.
        transaction.is_in_doubt = context.is_disconnect
        _note_failed_commit(transaction)
        while transaction.if_commit_fails:
            transaction.if_commit_fails.pop(0)()


def _note_failed_commit(transaction: Transaction) -> None:
    _note_rollback(transaction)
    if (session := transaction.of_session) and session.connection() is transaction.owner():
        session.is_in_doubt = transaction.is_in_doubt
        _note_rollback(session)


def _connection_begins_savepoint(connection: Connection, *_: object) -> None:
    run_pending_writes(connection)
    _begin_savepoint(connection)


def _connection_commits(connection: Connection, _xid: object = None, is_prepared: bool = False) -> None:
    with _rolling_back_on_error(connection):
        while (level := top_of(connection)) and level.parent:
            _end_savepoint(connection, is_kept=True)
        if level:
            level.check_complete()
            if (session := latest[connection].of_session) and len(session.connections) > 1:
                session.commits_in_parts = True
        if not is_prepared:
            _finish_writing(connection)
        if level and latest[connection].is_aborted:
            _note_failed_commit(latest[connection])
        _end(connection, is_kept=True)


def _finish_writing(connection: Connection, *_: object) -> None:
    """With AUTOCOMMIT, no write is left for an inbox to refuse."""

    def query(sql: str) -> object:
        return connection.exec_driver_sql(sql).scalar()

    run_pending_writes(connection)
    if (handling := being_handled.get()) and connection.dialect.name == "postgresql" and handling.is_other_connection(connection, query):
        handling.refuse_writes(query)


def _connection_rolls_back(connection: Connection, *_: object) -> None:
    if top_of(connection) and (session := latest[connection].of_session) and session.at_end:
        session.has_changes()  # Notes them, before the session forgets what it has not flushed.
    with _rolling_back_on_error(connection):
        _end(connection, is_kept=False)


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
        if top_of(connection):
            _note_failed_commit(latest[connection])
        _end(connection, is_kept=False)
        raise


def run_pending_writes(connection: Connection, *_: object) -> None:
    level = top_of(connection)
    while level and (writes := level.writes):
        level.writes = []  # Removed first, because each write is a statement too.
        for index, write in enumerate(writes):
            try:
                write(connection)
            except BaseException:
                level.writes = writes[index:]  # Even if the error is caught, the data can't commit without these.
                raise


def _begin(owner: Owner, *, is_explicit: bool) -> None:
    _end(owner, is_kept=False)  # A BEGIN that failed has left its level open.
    stack, caller, transaction = stack_of(owner), current_caller(), Transaction(owner, is_explicit=is_explicit)
    stack.push(transaction)
    transaction.note_use()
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
    if is_kept:
        parent.failure = parent.failure or level.failure
        parent.wakers |= level.wakers
        parent.writes += level.writes
        parent.at_end |= level.at_end
    else:
        parent.at_end |= {key: _always(action, _how_undone()) for key, action in level.at_end.items()}
    stack.pop(is_kept=is_kept)


def _end(owner: Owner, *, is_kept: bool) -> None:
    stack = stack_of(owner)
    if stack.top is None:
        return
    root, remembered = latest[owner], stack.remembered()
    if remembered and remembered.root() is root and current_caller() is not root.opener():
        # `async with session` closes it in a new task. The opener may go on after that, but a rollback abandons its branches.
        is_forgotten = stack.forget_in_opener(root)
        root.was_ended_for_opener = is_kept or not is_forgotten
    while stack.top is not root:
        _end_savepoint(owner, is_kept=is_kept)
    stack.remember(None)
    stack.pop(is_kept=is_kept)
    actions, root.at_end, root.writes = root.at_end.values(), {}, []
    with ExitStack() as each_even_after_an_error:
        for action in reversed(actions):
            each_even_after_an_error.callback(action, "committed" if is_kept else _how_undone())


def _always(action: Callable[[Outcome], None], outcome: Outcome) -> Callable[[Outcome], None]:
    return lambda _: action(outcome)


def _how_undone() -> Outcome:
    """Closing a connection fires the same event as a rollback, so only the call stack shows the difference."""
    frames = (frame for frame, _ in traceback.walk_stack(sys._getframe()) if frame.f_code.co_name == "rollback")
    return "rolled back" if any(frame.f_globals.get("__name__", "").startswith("sqlalchemy.") for frame in frames) else "closed"
