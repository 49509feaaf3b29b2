"""Lets several sessions work on the inbox's connection, each as if it had a transaction of its own.

Postgres's savepoints are a stack, but sessions end in any order. So a savepoint is released only once it is on top. A rollback that
would undo another session's writes fails the message.
"""

from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any

from sqlalchemy import Connection, NestedTransaction, event
from sqlalchemy.orm import Session

from .._adapters.sqlalchemy_events import run_pending_writes
from .._adapters.sqlalchemy_transactions import KIND_OPTION, kind_of
from .._errors import NotCommitted, NotInTransaction, OutboxError
from .._scopes import Caller, current_caller
from .database import ABORTED
from .sqlalchemy_settings import Settings, Values, held_values, settings_in
from .sqlalchemy_turns import TaskTurns, Turns

_MIXED = "a session rolled back after another app context or task had written; commit or roll back before that one starts"
_TOO_LATE = "the handler's transaction ended during this task's work; await the task, or give it a session from session_factory()"
_MAY_HAVE_COPIED = (
    "a job raised after it had sent a Celery task and called connection(), so the inbox can't tell whether that task must be dropped; "
    "commit or roll back before the job ends"
)
_LOST_SETTING = (
    "a session of a handler ran a statement after another app context or task had changed or undone its setting, such as a tenant. "
    "They share one transaction, so repeat the SET or set_config after a job"
)


@dataclass
class _Write:
    """Something that may have written or locked. Its kind is "commit", "connection", "task" for Celery's, or one of `kind_of`."""

    session: Session
    kind: str
    has_changed_rows: bool = False


class SharedConnection:
    def __init__(self, connection: Connection, handlers_session: Session) -> None:
        self.connection = connection
        self.settings = Settings()
        self.turns = TaskTurns() if connection.dialect.is_async else Turns()
        self.failure: OutboxError | None = None  # It fails the message, even if the handler catches it.
        self.has_ended = False
        self.is_aborted = False
        self.writes: list[_Write] = []  # In order, without those that were rolled back
        self.possible_writers: list[Session] = []  # The session of each write, and of each query that may have called a function
        self.savepoints: dict[Session, list[_Savepoint]] = {}  # Of each session that has a transaction
        self.lenders: dict[Session, Caller] = {}  # Sessions whose `connection()` was called, the latest last
        self._unused: set[NestedTransaction] = set()
        self._users: dict[Caller, Session | None] = {}
        self._last_user = self._handlers_session = handlers_session
        self._schemas: dict[Session, Any] = {}  # Each session's `schema_translate_map`
        self._default_schemas = connection.get_execution_options().get("schema_translate_map")
        self._running: _Write | None = None
        self._changing: Values = {}  # The settings that the running statement changes

        # No hook lets a session's savepoint end later, or encloses a whole statement.
        self._patches = {name: partial(self._run, name) for name in ("execute", "scalar", "exec_driver_sql")}
        vars(connection).update(self._patches, begin_nested=self._begin_nested)
        event.listen(connection, "before_cursor_execute", self._before_statement)
        event.listen(connection, "after_cursor_execute", self._after_statement)

    @contextmanager
    def turn_of(self, session: Session) -> Generator[None]:
        """The block's statements count as that session's."""
        caller = current_caller()
        outer = self._users.get(caller)
        with self.turns.taking():
            try:
                self._switch_to(session)
                yield
            finally:
                self._users[caller] = outer
            if outer:
                self._switch_to(outer)

    def prepare(self, session: Session, kind: str, *, may_call_function: bool = False, changes_setting: bool = False) -> _Write | None:
        """Readies the session's savepoints for work of that kind, and records it unless it is a read."""
        if not self.has_ended:
            if kind == "read" and not changes_setting:
                self.turns.start_reading(session)
            else:
                self.turns.start_writing(session)
            self._switch_to(session)
        if self.has_ended:
            raise NotInTransaction(_TOO_LATE)
        may_write = kind != "read" or may_call_function
        for savepoint in self.savepoints.get(session, []):
            if savepoint.is_outdated():
                savepoint.renew()
            savepoint.may_have_written |= may_write
        if may_write:
            self.possible_writers.append(session)
        if kind == "read":
            return None
        if kind == "task" and not self.connection.dialect.is_async and self.writes[-1:] == [_Write(session, "connection")]:
            self.writes[-1].kind = kind  # `delay` has called `connection()` for this task.
        self.writes.append(_Write(session, kind))
        return self.writes[-1]

    def has_changes(self, session: Session) -> bool:
        return any(savepoint.has_changes() for savepoint in self.savepoints.get(session, []))

    def note_error(self, session: Session) -> None:
        """The session is about to be closed, because its job has raised."""
        for savepoint in self.savepoints.get(session, []):
            savepoint.has_job_raised = True

    def release(self, savepoint: NestedTransaction) -> None:
        self._unused.add(savepoint)
        while (top := self.connection.get_nested_transaction()) in self._unused:
            assert top
            top.commit()
            self._unused.remove(top)

    def end(self) -> None:
        if not self.has_ended:
            self.has_ended = True
            for name in (*self._patches, "begin_nested"):
                vars(self.connection).pop(name, None)
            event.remove(self.connection, "before_cursor_execute", self._before_statement)
            event.remove(self.connection, "after_cursor_execute", self._after_statement)

    def _switch_to(self, session: Session) -> None:
        last = self._last_user
        if session is not last and not self.has_ended:
            self._users[current_caller()] = last
            if self.is_aborted and last in self.savepoints:
                self.savepoints[last][-1].undo_failed_statement()
            run_pending_writes(self.connection)  # Its Celery tasks
            self._schemas[last] = self.connection.get_execution_options().get("schema_translate_map")
            self.connection.execution_options(schema_translate_map=self._schemas.get(session, self._default_schemas))
        self._users[current_caller()] = self._last_user = session

    def _user(self) -> Session:
        """A statement on the connection itself belongs to the session from which the caller last took that."""
        caller = current_caller()
        lenders = (session for session, taker in reversed(self.lenders.items()) if taker is caller)
        return self._users.get(caller) or next(lenders, self._handlers_session)

    def _run(self, method: str, /, *args: Any, **kwargs: Any) -> Any:
        with self.turn_of(self._user()):
            if self.has_ended:
                raise NotInTransaction(_TOO_LATE)
            return getattr(Connection, method)(self.connection, *args, **kwargs)

    def _begin_nested(self) -> _Savepoint:
        with self.turn_of(session := self._user()):
            self.prepare(session, "read")
            savepoint = _Savepoint(self, session)
            self.savepoints.setdefault(session, []).append(savepoint)
            return savepoint

    def _before_statement(self, _connection: object, _cursor: object, sql: str, values: object, context: Any, _is_many: bool) -> None:
        if sql.startswith(("SAVEPOINT", "RELEASE", "ROLLBACK")):
            self._running, self._changing = None, {}
            return
        kind = context.execution_options.get(KIND_OPTION) or kind_of(sql)
        if kind == "read" and "_advisory_" in sql:
            kind = "lock"
        session, settings = self._user(), settings_in(sql, values)
        may_call_function = "(" in sql.replace("%(", "")  # Not a %(parameter)s
        self._running = self.prepare(session, kind, may_call_function=may_call_function, changes_setting=bool(settings))
        self._changing = settings
        if not settings and not self.settings.are_as_expected(session):
            self.failure = NotCommitted(_LOST_SETTING)
            raise self.failure
        self.is_aborted = True  # Until it succeeds

    def _after_statement(self, _connection: object, cursor: Any, *_: object) -> None:
        self.is_aborted = False
        if self._changing:
            self.settings.change(self._user(), held_values(self.connection, self._changing))
        if write := self._running:
            write.has_changed_rows = write.kind in ("change", "other") and cursor.rowcount != 0


class _Savepoint:
    """What a session gets from `begin_nested`. Until that session writes, it moves on past the others' writes and settings."""

    def __init__(self, shared: SharedConnection, session: Session) -> None:
        self.is_active = True
        self.may_have_written = False
        self.has_job_raised = False
        self._has_failed = False
        self._shared = shared
        self._session = session
        self._n_possible_writers_before = len(shared.possible_writers)
        self._begin()

    def is_outdated(self) -> bool:
        writes, first = self._shared.writes, self._n_writes_before
        if not self._real.is_active:
            return True
        if first < len(writes):
            return writes[first].session is not self._session
        return self._shared.settings.would_undo_others(self._session, self._settings_before)

    def renew(self) -> None:
        self._shared.release(self._real)
        self._begin()

    def has_changes(self) -> bool:
        return any(write.session is self._session and write.has_changed_rows for write in self._writes())

    def undo_failed_statement(self) -> None:
        """Lets another session go on before this one has rolled back."""
        self._has_failed = True
        self._undo()

    def commit(self) -> None:
        with self._ending():
            if self._has_failed:
                self._shared.failure = NotCommitted(ABORTED)
            if self.may_have_written and not self._shared.has_ended:
                self._shared.prepare(self._session, "commit")

    def rollback(self) -> None:
        with self._ending():
            if self.is_active and not self._shared.has_ended and not self.is_outdated():
                self._undo()

    def close(self) -> None:
        """Keeps mere queries, because they may have written through a function, unless their job has raised."""
        with self._ending():
            if self.has_changes() or self._shared.is_aborted:
                self.rollback()
            elif self.has_job_raised and self.may_have_written and not self._shared.has_ended:
                run_pending_writes(self._shared.connection)  # Its Celery tasks
                self._undo_queries()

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
        self._settings_before = self._shared.settings.in_force

    def _writes(self) -> list[_Write]:
        return self._shared.writes[self._n_writes_before :]

    def _undo_queries(self) -> None:
        """A function or a raw cursor counts as a write. Other queries are undone only if that loses nothing, not even a Celery task."""
        kinds = {write.kind for write in self._writes() if write.session is self._session}
        if {"task", "connection"} <= kinds and "function" not in kinds:
            self._shared.failure = NotCommitted(_MAY_HAVE_COPIED)
        is_alone = all(session is self._session for session in self._shared.possible_writers[self._n_possible_writers_before :])
        if kinds & {"function", "connection"} or (is_alone and "task" not in kinds):
            self.rollback()

    def _would_undo_others(self) -> bool:
        others = (write for write in self._writes() if write.session is not self._session)
        return any(write.kind == "commit" or write.session in self._shared.savepoints for write in others)

    def _undo(self) -> None:
        if self._would_undo_others():
            self._shared.failure = NotCommitted(_MIXED)
        while self._real.is_active and (top := self._shared.connection.get_nested_transaction()):
            top.rollback()
        del self._shared.writes[self._n_writes_before :]
        self._shared.settings.roll_back(self._session, self._settings_before)

    @contextmanager
    def _ending(self) -> Generator[None]:
        shared, session = self._shared, self._session
        with shared.turn_of(session):
            yield
            if self.is_active:
                self.is_active = False
                shared.savepoints[session].remove(self)
                if not shared.savepoints[session]:
                    del shared.savepoints[session]
                    shared.lenders.pop(session, None)
                    shared.settings.forget(session)
                    shared.turns.end_writing(session)
                if not shared.has_ended:
                    shared.release(self._real)
