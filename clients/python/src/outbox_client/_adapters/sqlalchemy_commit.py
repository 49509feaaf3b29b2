"""Wakes the relay after SQLAlchemy's real COMMIT.

No event marks that moment. A connection's `commit` fires before it. A session's `after_commit` also fires when the session only joined
an outer transaction. So this module wraps three methods of the engine's dialect, through which every commit and savepoint passes.
"""

import threading
from dataclasses import dataclass, field
from typing import Any
from weakref import WeakKeyDictionary, WeakSet, ref

from sqlalchemy import Connection, Dialect, RootTransaction

from .._wake import Waker


@dataclass
class _Owed:
    """The wakes that one transaction owes."""

    transaction: ref[RootTransaction]
    wakers: set[Waker] = field(default_factory=set)
    at_savepoint: dict[str, set[Waker]] = field(default_factory=dict)


_owed_by_pooled_connection: WeakKeyDictionary[object, _Owed] = WeakKeyDictionary()
_wrapped_dialects: WeakSet[Dialect] = WeakSet()
_wrapping = threading.Lock()


def wake_after_commit(connection: Connection, waker: Waker) -> None:
    owed = _owed_by(connection.connection)
    if owed is None:
        with _wrapping:
            if connection.dialect not in _wrapped_dialects:
                _wrap(connection.dialect)
                _wrapped_dialects.add(connection.dialect)
        transaction = connection.get_transaction()
        assert transaction is not None  # The call's statement has begun one.
        owed = _owed_by_pooled_connection[connection.connection] = _Owed(ref(transaction))
    owed.wakers.add(waker)


def _owed_by(pooled_connection: object) -> _Owed | None:
    """Ignores what an earlier transaction on this connection has left."""
    owed = _owed_by_pooled_connection.get(pooled_connection)
    transaction = owed.transaction() if owed else None
    return owed if transaction and transaction.is_active else None


def _has_failed(driver_connection: Any) -> bool:
    """Whether an error has aborted the transaction, so that COMMIT will roll it back. asyncpg doesn't say."""
    in_error = 3  # libpq's PQTRANS_INERROR
    return hasattr(driver_connection, "info") and driver_connection.info.transaction_status == in_error


def _wrap(dialect: Any) -> None:
    commit, savepoint, rollback_to_savepoint = dialect.do_commit, dialect.do_savepoint, dialect.do_rollback_to_savepoint

    def do_commit(pooled_connection: Any) -> None:
        owed = _owed_by(pooled_connection)
        wakers = owed.wakers if owed and not _has_failed(pooled_connection.driver_connection) else ()
        commit(pooled_connection)
        for waker in wakers:
            waker.wake()

    def do_savepoint(connection: Connection, name: str) -> None:
        savepoint(connection, name)
        if owed := _owed_by(connection.connection):
            owed.at_savepoint[name] = set(owed.wakers)

    def do_rollback_to_savepoint(connection: Connection, name: str) -> None:
        rollback_to_savepoint(connection, name)
        if owed := _owed_by(connection.connection):
            owed.wakers = owed.at_savepoint.pop(name, set())

    dialect.do_commit, dialect.do_savepoint, dialect.do_rollback_to_savepoint = do_commit, do_savepoint, do_rollback_to_savepoint
