"""The session that a handler gets. It is a subclass of the application's own, so that class and its events stay as they are."""

from dataclasses import dataclass
from functools import lru_cache
from typing import Any, cast

from sqlalchemy import ClauseElement, Connection, Engine, TextClause, event, inspect
from sqlalchemy.orm import Session, SessionTransaction

from .._adapters.sqlalchemy_transactions import kind_of
from .._errors import NotCommitted, NotInTransaction, OutboxError, SetupError
from .database import CAUGHT_INSIDE

_READS = ("read", "lock")
_CLOSED = (
    "the handler closed its session without a commit, as remove() and the end of a Flask app context do; "
    "commit first, or leave it open for the inbox to commit"
)
_ROLLED_BACK = "an inner app context or task rolled back the handler's session, and with it other work; use begin_nested() there"
_CLEARED = "an inner app context or task called expire_all() or expunge_all() on the handler's rows; expire or expunge only its own rows"


@dataclass(eq=False)
class _Statement:
    select: ClauseElement | None = None
    is_query: bool = False  # It looks like a read, but that is too unsure to discard it.


class HandlerSession(Session):
    """It works in a savepoint on the inbox's connection, so its commit and rollback can't touch the inbox row.

    With a scoped session, inner scopes such as an app context or a task share it. They must not discard another scope's work.
    """

    _inbox_connection: Connection | None = None
    _inbox_failure: OutboxError | None = None  # It fails the message, even if the handler catches it.
    _inbox_has_left = False
    _inbox_is_flushing = False
    _inbox_scope: object = None  # None is the handler's own.
    _inbox_scope_found_it_in_use = False

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        self._inbox_work: dict[object, object] = {}  # The scope of each statement and changed row, since the last commit or rollback
        super().__init__(*args, **kwargs)

    def join_inbox(self, connection: Connection) -> None:
        self.bind = self._inbox_connection = connection
        self.join_transaction_mode = "create_savepoint"

    def enter_scope(self, scope: object) -> None:
        if scope != self._inbox_scope:
            self._inbox_note_rows()
            self._inbox_scope = scope
            self._inbox_scope_found_it_in_use = self.in_transaction() or len(self.identity_map) > 0

    def commit_to_inbox(self) -> None:
        if self._inbox_failure:
            raise self._inbox_failure
        self.commit()

    def leave_inbox(self) -> None:
        self._inbox_has_left = True
        try:
            self.rollback()  # A close alone would skip the application's rollback listeners, and send waiting Celery tasks.
        finally:
            super().close()

    def has_left_inbox(self) -> bool:
        return self._inbox_has_left

    def get_bind(self, *args: Any, **kwargs: Any) -> Engine | Connection:
        if self._inbox_has_left:
            raise NotInTransaction("the handler of this session has returned; finish all work before that")
        bind = super().get_bind(*args, **kwargs)
        if self._inbox_connection is None:
            return bind
        if bind not in (self._inbox_connection, self._inbox_connection.engine):
            self._inbox_failure = SetupError("the handler's session uses a second engine, whose work can't commit with the inbox's")
            raise self._inbox_failure

        clause = kwargs.get("clause")
        if getattr(clause, "is_select", False):
            self._inbox_work[_Statement(clause, is_query=True)] = self._inbox_scope
        elif isinstance(clause, TextClause):
            self._inbox_work[_Statement(is_query=kind_of(clause.text) in _READS)] = self._inbox_scope
        elif (args or kwargs) and not self._inbox_is_flushing:
            self._inbox_work[_Statement()] = self._inbox_scope
        return self._inbox_connection

    def flush(self, *args: Any, **kwargs: Any) -> None:
        """The rows count as the work of the scope that changed them, and not of the one whose query flushes them."""
        self._inbox_note_rows()
        was_flushing, self._inbox_is_flushing = self._inbox_is_flushing, True
        try:
            super().flush(*args, **kwargs)
        finally:
            self._inbox_is_flushing = was_flushing

    def begin(self, nested: bool = False) -> SessionTransaction:
        transaction = super().begin(nested)
        transaction.__class__ = _CheckedBlock  # A session can't name the class of its transactions.
        return transaction

    def connection(self, *args: Any, **kwargs: Any) -> Connection:
        self._inbox_work[_Statement()] = self._inbox_scope
        return super().connection(*args, **kwargs)

    def rollback(self) -> None:
        if self._inbox_scope is not None and self._inbox_scopes_with_changes() - {self._inbox_scope}:
            self._inbox_failure = NotCommitted(_ROLLED_BACK)
        super().rollback()

    def expire_all(self) -> None:
        self._inbox_note_rows()
        with_unflushed = {self._inbox_work[inspect(row)] for row in filter(self.is_modified, self.dirty)}
        if self._inbox_scope is not None and with_unflushed - {self._inbox_scope}:
            self._inbox_failure = NotCommitted(_CLEARED)
        super().expire_all()

    def expunge_all(self) -> None:
        """The handler's rows would be detached, so their later changes would be lost too."""
        if self._inbox_scope is not None and self._inbox_scope_found_it_in_use:
            self._inbox_failure = self._inbox_failure or NotCommitted(_CLEARED)  # A close calls this too.
        super().expunge_all()

    def close(self) -> None:
        if self._inbox_prepare_close():
            super().close()

    def reset(self) -> None:
        if self._inbox_prepare_close():
            super().reset()

    def _inbox_prepare_close(self) -> bool:
        """Fails the message if closing discards changes, which is usually an accident. Returns False if another scope needs the session."""
        with_changes = self._inbox_scopes_with_changes()
        is_inner = self._inbox_scope is not None
        if is_inner and not (self._inbox_scope in with_changes and self._inbox_scope_has_written()):
            return not (with_changes or self._inbox_scope_found_it_in_use)

        if with_changes:
            self._inbox_failure = NotCommitted(_CLOSED)
        return True

    def _inbox_scope_has_written(self) -> bool:
        own_work = (work for work, scope in self._inbox_work.items() if scope == self._inbox_scope)
        return any(not (isinstance(work, _Statement) and work.is_query) for work in own_work)

    def _inbox_note_rows(self) -> None:
        for row in (*self.new, *self.deleted, *filter(self.is_modified, self.dirty)):
            self._inbox_work.setdefault(inspect(row), self._inbox_scope)

    def _inbox_scopes_with_changes(self) -> set[object]:
        if not self.in_transaction():
            return set()
        self._inbox_note_rows()
        return {scope for work, scope in self._inbox_work.items() if self._inbox_may_change(work)}

    def _inbox_may_change(self, work: object) -> bool:
        if not isinstance(work, _Statement) or work.select is None:
            return True
        # A SELECT can write through a function or a WITH clause.
        return kind_of(str(work.select.compile(self._inbox_connection))) not in _READS


class _CheckedBlock(SessionTransaction):
    """SQLAlchemy's own block ends normally if code in it has caught the error of a flush, although its work is gone."""

    def __exit__(self, type_: Any, value: Any, traceback: Any) -> None:
        session = cast(HandlerSession, self.session)
        if type_ is None and not self.is_active and self in (session.get_transaction(), session.get_nested_transaction()):
            session._inbox_failure = NotCommitted(CAUGHT_INSIDE)
        super().__exit__(type_, value, traceback)


@lru_cache  # Bounded, because each sessionmaker() creates a class.
def handler_session_class(own: type[Session]) -> type[HandlerSession]:
    subclass = type(own.__name__, (HandlerSession, own), {})
    event.listen(subclass, "after_transaction_end", _forget_work)
    return subclass


def _forget_work(session: HandlerSession, transaction: SessionTransaction) -> None:
    if transaction.parent is None:
        session._inbox_work.clear()
