"""The session that a handler gets. It is a subclass of the application's own, so that class and its events stay as they are."""

from functools import lru_cache
from typing import Any, cast

from sqlalchemy import ClauseElement, Connection, Engine, event
from sqlalchemy.orm import Session, SessionTransaction

from .._adapters.sqlalchemy_binds import ANY_WRITE
from .._adapters.sqlalchemy_transactions import has_unflushed_changes, kind_of
from .._errors import NotCommitted, NotInTransaction, OutboxError, SetupError
from .._statements import Style
from .database import CAUGHT_INSIDE

HAS_RETURNED = "the handler of this session has returned; finish all work before that"
CLOSED = (
    "the handler closed its session without a commit, as remove() and the end of a Flask app context do; "
    "commit or roll back first, or leave it open for the inbox to commit"
)
_SECOND_ENGINE = (
    "the handler's session uses a second engine, whose work can't commit with the inbox's; "
    "if it routes reads to a replica, give the inbox a plain sessionmaker(primary)"
)


class HandlerSession(Session):
    """It works in a savepoint on the inbox's connection, so its commit and rollback can't touch the inbox row."""

    _inbox_connection: Connection | None = None
    _inbox_failure: OutboxError | None = None  # It fails the message, even if the handler catches it.
    _inbox_has_left = False
    _inbox_may_have_written = False

    def join_inbox(self, connection: Connection) -> None:
        self.bind = self._inbox_connection = connection
        self.join_transaction_mode = "create_savepoint"
        self._inbox_selects: list[ClauseElement] = []  # Since the last commit or rollback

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

    def get_bind(self, *args: Any, **kwargs: Any) -> Engine | Connection:
        if self._inbox_has_left:
            raise NotInTransaction(HAS_RETURNED)
        if self._inbox_connection is not None and kwargs.get("clause") is ANY_WRITE:
            return self._inbox_connection
        bind = super().get_bind(*args, **kwargs)
        if self._inbox_connection is None:
            return bind
        if not self._inbox_uses(bind):
            self._inbox_failure = SetupError(_SECOND_ENGINE)
            raise self._inbox_failure

        if getattr(kwargs.get("clause"), "is_select", False):
            self._inbox_selects.append(kwargs["clause"])
        elif args or kwargs:
            self._inbox_may_have_written = True
        return self._inbox_connection

    def begin(self, nested: bool = False) -> SessionTransaction:
        transaction = super().begin(nested)
        transaction.__class__ = _CheckedBlock  # A session can't name the class of its transactions.
        return transaction

    def connection(self, bind_arguments: Any = None, execution_options: Any = None) -> Connection:
        self._inbox_may_have_written = True
        if (bind := named_bind(bind_arguments)) and self._inbox_uses(bind):
            bind_arguments = {"bind": self.get_bind(clause=ANY_WRITE)}
        return super().connection(bind_arguments=bind_arguments, execution_options=execution_options)

    def close(self) -> None:
        """`with session:` discards uncommitted changes, which is usually an accident."""
        self._inbox_refuse_lost_changes()
        super().close()

    def reset(self) -> None:
        self._inbox_refuse_lost_changes()
        super().reset()

    def _inbox_uses(self, bind: Engine | Connection) -> bool:
        return self._inbox_connection is not None and bind in (self._inbox_connection, self._inbox_connection.engine)

    def _inbox_refuse_lost_changes(self) -> None:
        if self.in_transaction() and self._inbox_may_have_changes():
            self._inbox_failure = NotCommitted(CLOSED)

    def _inbox_may_have_changes(self) -> bool:
        if self._inbox_may_have_written or has_unflushed_changes(self):
            return True
        # A SELECT can write through a function or a WITH clause.
        return any(kind_of(str(it.compile(self._inbox_connection))) not in ("read", "lock") for it in self._inbox_selects)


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
    event.listen(subclass, "after_transaction_end", _forget_writes)
    return subclass


def named_bind(bind_arguments: Any) -> Engine | Connection | None:
    """Given one, a session's `connection` doesn't call `get_bind`, so it would connect outside the inbox's transaction."""
    return bind_arguments.get("bind") if bind_arguments else None


def style_of(connection: Connection) -> Style:
    return "dollar" if connection.dialect.paramstyle == "numeric_dollar" else "percent"


def _forget_writes(session: HandlerSession, transaction: SessionTransaction) -> None:
    if transaction.parent is None:
        session._inbox_may_have_written, session._inbox_selects = False, []
