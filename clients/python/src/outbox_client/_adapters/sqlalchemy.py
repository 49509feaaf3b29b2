"""SQLAlchemy 2's sessions and connections, sync and async."""

import sys
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import lru_cache
from typing import Any

from sqlalchemy import Connection, TextClause, text
from sqlalchemy.exc import StatementError
from sqlalchemy.orm import Session, scoped_session

from .._calls import Call
from .._errors import SetupError
from .._scopes import stack_of
from .._statements import statement
from .._wake import Waker
from .base import AsyncAdapter, SyncAdapter
from .sqlalchemy_binds import writer_of
from .sqlalchemy_close import AFTER_COMMIT, watch_close
from .sqlalchemy_events import follow_transactions, wake_after_commit
from .sqlalchemy_transactions import KIND_OPTION, has_changes, latest, session_of


@lru_cache(maxsize=1024)  # Bounded, because each tenant may have a schema.
def _clause(sql: str) -> TextClause:
    return text(sql)


def _kind_of(call: Call[Any]) -> str:
    if call.name == "enqueue_task":  # Unlike a message, a Celery task is still sent if its session is only closed.
        return "task"
    return "change" if call.needs_transaction and call.name != "enqueued_in_transaction" else "read"


def flush(session: object) -> None:
    """Pending changes go first: new rows get their ids, and with commit order, rows are locked before the group."""
    # A flush event must not flush again, and only a private field shows that one is running.
    if isinstance(session, Session) and session.autoflush and not getattr(session, "_flushing", False):
        session.flush()


def mark_changed_for_zope(session: object) -> None:
    """Pyramid's transaction manager commits only a session that it has seen change. Only a private field lists its sessions."""
    zope = sys.modules.get("zope.sqlalchemy.datamanager")
    if zope and zope._SESSION_STATE.get(session) == zope.STATUS_ACTIVE:
        zope.mark_changed(session)


class SqlAlchemy(SyncAdapter):
    style = "colon"

    def __init__(self, connection: Any) -> None:
        follow_transactions()
        self._given = connection() if isinstance(connection, scoped_session) else connection
        self._handled = sys.exc_info()[1]  # An async call runs in a greenlet, which can't see it.

    def has_begun(self) -> bool:
        return bool(self._given.in_transaction())

    def is_in_transaction(self) -> bool:
        # SQLAlchemy begins a transaction by itself. With AUTOCOMMIT it only pretends to, even in a begin() block.
        return not getattr(self.connection.connection.dbapi_connection, "autocommit", False)

    def how_to_begin(self) -> str:
        return "make both the change and this call on one connection whose isolation level is not AUTOCOMMIT"

    def stray_messages(self, schema: str) -> tuple[Collection[int], str]:
        transaction = latest.get(self._given)
        if not isinstance(self._given, Session) or transaction is None or has_changes(self._given):
            return (), ""
        return {id for its_schema, id in transaction.ids_after_commit if its_schema == schema}, AFTER_COMMIT

    def run[T](self, call: Call[T], schema: str, waker: Waker | None = None, check: Callable[[], None] = lambda: None) -> T:
        check()
        self._connect()
        self.require_transaction(call)
        if may_flush := self.is_in_transaction():
            flush(self._given)
        arguments = call.make_arguments()
        if may_flush:
            flush(self._given)  # A generator of messages may have changed more rows.
        check()  # Other tasks may have run during the flush.
        with self.translating_errors(call, schema):
            result = call.result(self._fetch(*statement(call.name, arguments, schema, self.style), _kind_of(call)))
        session = session_of(self._given)
        if session is not None and _kind_of(call) == "change" and session in latest and latest[session].follows_commit:
            latest[session].ids_after_commit.update((schema, id) for id in call.enqueued_ids(result))
            watch_close(session, self._handled)
        if call.needs_transaction:
            mark_changed_for_zope(self._given)
        if waker and call.needs_wake(result):
            wake_after_commit(self.connection, waker)
        return result

    def _connect(self) -> None:
        given = self._given
        self.connection = given if isinstance(given, Connection) else given.connection(bind_arguments={"bind": writer_of(given)})
        if self.connection.dialect.name != "postgresql":
            raise SetupError(f"the outbox needs PostgreSQL, but this database is {self.connection.dialect.name}")

    def _fetch(self, sql: str, arguments: dict[str, Any], kind: str) -> object:
        try:
            return self.connection.scalar(_clause(sql), arguments, execution_options={KIND_OPTION: kind})
        except StatementError as error:
            error.hide_parameters = True  # Its text would list the payload.
            raise


class AsyncSqlAlchemy(AsyncAdapter):
    """Each async object wraps a sync one, and `run_sync` runs the sync adapter on that."""

    def __init__(self, connection: Any) -> None:
        self.connection = connection() if callable(connection) else connection  # An async_scoped_session returns its session.
        wrapped = self.connection.sync_session if hasattr(self.connection, "sync_session") else self.connection.sync_connection
        self.stack = stack_of(wrapped)
        self._sync = SqlAlchemy(wrapped)

    def has_begun(self) -> bool:
        return bool(self.connection.in_transaction())

    def stray_messages(self, schema: str) -> tuple[Collection[int], str]:
        return self._sync.stray_messages(schema)

    async def run_checked[T](self, call: Call[T], schema: str, waker: Waker | None, check: Callable[[], None]) -> T:
        async with self.stack.task_lock:
            result: T = await self.connection.run_sync(lambda _: self._sync.run(call, schema, waker, check))
        return result


ADAPTERS: dict[type, type] = {Connection: SqlAlchemy, Session: SqlAlchemy, scoped_session: SqlAlchemy}

with suppress(ImportError):  # The async classes need greenlet, which is optional.
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession, async_scoped_session

    ADAPTERS |= {AsyncConnection: AsyncSqlAlchemy, AsyncSession: AsyncSqlAlchemy, async_scoped_session: AsyncSqlAlchemy}
