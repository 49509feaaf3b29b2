"""Lets several sessions work on the inbox's connection, each as if it had a transaction of its own.

Postgres's savepoints are a stack, but sessions end in any order. So a savepoint is released only once it is on top. A rollback that
would undo another session's writes fails the message.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Generator
from contextlib import contextmanager
from typing import Any, NamedTuple

from sqlalchemy import Connection, NestedTransaction, event
from sqlalchemy.orm import Session
from sqlalchemy.util import await_only

from .._adapters.sqlalchemy import KIND_OPTION
from .._adapters.sqlalchemy_events import run_pending_writes
from .._adapters.sqlalchemy_transactions import kind_of
from .._errors import NotCommitted, NotInTransaction, OutboxError
from .._scopes import Caller, current_caller

_MIXED = "a session rolled back after another app context or task had written; commit before that starts, and await such tasks in turn"
_TOO_LATE = "this task's first changes went with its handler's transaction; await the task, or give it a session from session_factory()"


class _Write(NamedTuple):
    session: Session
    kind: str


class SharedConnection:
    def __init__(self, connection: Connection, handlers_session: Session) -> None:
        self.connection = connection
        self.failure: OutboxError | None = None  # It fails the message, even if the handler catches it.
        self.has_ended = False
        self.is_aborted = False
        self.writes: list[_Write] = []  # In order, without those that were rolled back
        self.savepoints: dict[Session, list[_Savepoint]] = {}
        self.lenders: dict[Session, Caller] = {}  # Sessions whose `connection()` was called, the latest last
        self._unused: set[NestedTransaction] = set()
        self._lock = _TaskLock() if connection.dialect.is_async else threading.RLock()
        self._user: Session | None = None
        self._last_user = self._handlers_session = handlers_session

        vars(connection)["begin_nested"] = self._begin_nested  # No hook lets a session's savepoint end later.
        event.listen(connection, "before_cursor_execute", self._before_statement)
        event.listen(connection, "after_cursor_execute", self._after_statement)

    @contextmanager
    def turn_of(self, session: Session) -> Generator[None]:
        """No other task or thread gets the connection during the block, and its statements count as that session's."""
        with self._lock:
            outer = self._user
            try:
                if outer is None and session is not self._last_user and not self.has_ended:
                    self._user = self._last_user
                    run_pending_writes(self.connection)  # The Celery tasks of the last turn
                self._user = self._last_user = session
                yield
            finally:
                self._user = outer

    def has_changes(self, session: Session) -> bool:
        return any(savepoint.has_changes() for savepoint in self.savepoints.get(session, []))

    def release(self, savepoint: NestedTransaction) -> None:
        self._unused.add(savepoint)
        while (top := self.connection.get_nested_transaction()) in self._unused:
            assert top
            top.commit()
            self._unused.remove(top)

    def end(self) -> None:
        if not self.has_ended:
            self.has_ended = True
            vars(self.connection).pop("begin_nested", None)
            event.remove(self.connection, "before_cursor_execute", self._before_statement)
            event.remove(self.connection, "after_cursor_execute", self._after_statement)

    def _begin_nested(self) -> _Savepoint:
        with self._lock, self.turn_of(session := self._user or self._lender()):
            self._catch_up(session)
            savepoint = _Savepoint(self, session)
            self.savepoints.setdefault(session, []).append(savepoint)
            return savepoint

    def _before_statement(self, _connection: object, _cursor: object, sql: str, _values: object, context: Any, _is_many: bool) -> None:
        if sql.startswith(("SAVEPOINT", "RELEASE", "ROLLBACK")):
            return
        kind = context.execution_options.get(KIND_OPTION) or kind_of(sql)
        with self._lock:
            if self.has_ended:
                raise NotInTransaction(_TOO_LATE)
            with self.turn_of(session := self._user or self._lender()):
                self._catch_up(session)
                if kind != "read":
                    self.writes.append(_Write(session, kind))
                self.is_aborted = True  # Until it succeeds

    def _after_statement(self, *_: object) -> None:
        self.is_aborted = False

    def _lender(self) -> Session:
        """A statement on the connection itself belongs to the session from which the caller last took that."""
        to_caller = [session for session, caller in self.lenders.items() if caller is current_caller()]
        return to_caller[-1] if to_caller else self._handlers_session

    def _catch_up(self, session: Session) -> None:
        for savepoint in self.savepoints.get(session, []):
            if savepoint.is_outdated():
                savepoint.renew()


class _Savepoint:
    """What a session gets from `begin_nested`. Until that session writes, it moves on past the writes of the others."""

    def __init__(self, shared: SharedConnection, session: Session) -> None:
        self.is_active = True
        self._shared = shared
        self._session = session
        self._begin()

    def is_outdated(self) -> bool:
        first_write = self._shared.writes[self._n_writes_before : self._n_writes_before + 1]
        return not self._real.is_active or any(write.session is not self._session for write in first_write)

    def renew(self) -> None:
        self._shared.release(self._real)
        self._begin()

    def has_changes(self) -> bool:
        return any(write.session is self._session and write.kind in ("change", "other") for write in self._writes())

    def commit(self) -> None:
        with self._ending():
            self._shared.writes.append(_Write(self._session, "commit"))  # Even a SELECT may have written.

    def rollback(self) -> None:
        with self._ending():
            if self._shared.has_ended:
                if self.has_changes():
                    raise NotInTransaction(_TOO_LATE)
            elif self.is_active and not self.is_outdated():
                self._undo()

    def close(self) -> None:
        """Keeps mere queries, because they may have written through a function."""
        with self._ending():
            if self.has_changes() or self._shared.is_aborted:
                self.rollback()

    def __enter__(self) -> _Savepoint:
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        if error_type:
            self.rollback()
        elif self.is_active:
            self.commit()

    def _begin(self) -> None:
        self._real = Connection.begin_nested(self._shared.connection)
        self._n_writes_before = len(self._shared.writes)

    def _writes(self) -> list[_Write]:
        return self._shared.writes[self._n_writes_before :]

    def _undo(self) -> None:
        if any(write.session is not self._session for write in self._writes()):
            self._shared.failure = NotCommitted(_MIXED)
        while self._real.is_active and (top := self._shared.connection.get_nested_transaction()):
            top.rollback()
        del self._shared.writes[self._n_writes_before :]

    @contextmanager
    def _ending(self) -> Generator[None]:
        shared, session = self._shared, self._session
        with shared.turn_of(session):
            yield
            if self.is_active:
                self.is_active = False
                shared.savepoints[session].remove(self)
                if not shared.savepoints[session]:
                    shared.lenders.pop(session, None)
                if not shared.has_ended:
                    shared.release(self._real)


class _TaskLock:
    """Like `threading.RLock`, for the sync code that an async session runs in a greenlet."""

    def __init__(self) -> None:
        self._holder: Caller | None = None
        self._depth = 0
        self._lock = asyncio.Lock()

    def __enter__(self) -> None:
        if self._holder is not current_caller():
            await_only(self._lock.acquire())
            self._holder = current_caller()
        self._depth += 1

    def __exit__(self, *_: object) -> None:
        self._depth -= 1
        if self._depth == 0:
            self._holder = None
            self._lock.release()
