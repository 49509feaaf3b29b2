"""What closing means for a transaction's messages and Celery tasks. Postgres rolls back, but an application also closes after a success."""

import sys
from collections.abc import Callable
from contextlib import closing
from functools import partial

from sqlalchemy import Connection
from sqlalchemy.orm import Session

from .._errors import NotCommitted
from .._frames import is_called_from
from .._statements import statement
from .sqlalchemy_transactions import CHANGES, SURE_CHANGES, JoinedTask, Level, Owner, Transaction, has_changes, latest, session_of, top_of

AFTER_COMMIT = (
    "the session committed its changes before this message was enqueued, and closing the session discards the message. "
    "Enqueue before that commit, for example by changing a helper's commit() to flush(). "
    "If the message belongs to no change, enqueue it in a session.begin() block"
)


def watch_close(session: Session, handled: BaseException | None) -> None:
    """No event precedes `close`, and an async session's events can't see the caller's exception. So this wraps the method.

    `handled` is the exception that the caller is handling already, so it won't be the cause of the close.
    """
    asyncio_extension = sys.modules.get("sqlalchemy.ext.asyncio")
    given = (asyncio_extension and asyncio_extension.async_session(session)) or session
    for name in ("close", "reset", "invalidate"):
        method = getattr(given, name)
        own = method.args[0] if getattr(method, "func", None) is _close else method
        setattr(given, name, partial(_close, own, session, handled))


def _close(close: Callable[[], object], session: Session, handled: BaseException | None) -> object:
    if top_of(session):
        latest[session].is_closed_normally = sys.exc_info()[1] in (None, handled)
        if has_changes(session, SURE_CHANGES):  # It is about to forget those that it has not flushed.
            for level in filter(None, [top_of(session), *map(top_of, latest[session].connections)]):
                level.work.add((None, "change"))
    return close()


def refuse_lost_messages(closed: Transaction) -> None:
    has_only_messages = closed.ids_after_commit and "message" in closed.kinds() and not closed.kinds() & CHANGES
    has_outer_transaction = any(connection.in_transaction() for connection in closed.connections)  # Its owner decides.
    if closed.is_closed_normally and has_only_messages and not has_outer_transaction:
        raise NotCommitted(f"a message was not stored: {AFTER_COMMIT}")
    if closed.is_closed_normally and closed.doubtful_tasks and not closed.kinds() & SURE_CHANGES:
        raise NotCommitted(
            f"these tasks were not sent: {', '.join(task.name for task in closed.doubtful_tasks)}. Their transaction was closed after "
            "a write that may have changed no row. To send them, commit even if no row changed. To drop them, roll back"
        )


def is_rolling_back() -> bool:
    """Closing a connection fires the same event as a rollback, so only the call stack shows the difference."""
    return is_called_from("sqlalchemy", "rollback")


def surviving_tasks(owner: Owner, closed: Level, may_have_written: Callable[[], bool] = bool) -> list[JoinedTask]:
    """A task outlives the close of a transaction or savepoint that has run no write."""
    tasks = closed.written_tasks + closed.waiting_tasks
    if not tasks or closed.kinds() & {*SURE_CHANGES, "message"}:
        return []
    if "other" in closed.kinds() or may_have_written():
        latest[session_of(owner) or owner].doubtful_tasks += tasks
        return []
    return tasks


def has_written(connection: Connection) -> bool:
    """Only Postgres knows whether a query has written."""
    try:
        with closing(connection.connection.cursor()) as cursor:
            cursor.execute(statement("written_tables", {}, "", "percent")[0])
            return bool(cursor.fetchall())
    except Exception:  # The transaction has failed, or the connection is lost.
        return "function" in latest[connection].kinds()
