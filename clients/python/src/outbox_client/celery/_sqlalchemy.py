"""Finds the SQLAlchemy transaction that a task belongs to."""

import threading
from collections.abc import Iterable
from typing import Any

from sqlalchemy import Connection, Engine
from sqlalchemy.exc import UnboundExecutionError
from sqlalchemy.orm import Session, SessionTransactionOrigin
from sqlalchemy.util.concurrency import in_greenlet

from .._adapters import sync_adapter_for
from .._calls import Call
from .._errors import NotInTransaction
from .._outbox import Outbox
from . import _sqlalchemy_usage as usage
from ._app import unclear
from ._sqlalchemy_usage import Owner

_HAS_WRITTEN: Call[bool] = Call("has_written", {}, lambda text: text == "true", "true|false")


class SqlAlchemyDatabase:
    def __init__(self, engines: Iterable[Any], outbox: Outbox) -> None:
        self._engines = [getattr(engine, "sync_engine", engine) for engine in engines]
        if not self._engines or not all(isinstance(engine, Engine) for engine in self._engines):
            raise TypeError("use_sqlalchemy needs the Engine or AsyncEngine of the outbox's database")
        if not isinstance(outbox, Outbox):
            raise TypeError("outbox must be an Outbox, also for an async engine")
        self._outbox = outbox
        usage.listen()

    def find_transaction(self) -> Owner | None:
        owners = usage.in_transaction()
        if not owners:
            if _is_in_anyio_thread() and not usage.caller_has_used_any():
                raise unclear("this sync handler has not used a session yet, and a dependency may have a transaction open")
            return None
        owner = self._choose(owners)
        bind = _bind(owner)
        if bind and bind.dialect.is_async and not in_greenlet():
            raise NotInTransaction("delay() can't wait for an async connection, so use: await session.run_sync(lambda _: task.delay(...))")
        if not _was_begun_explicitly(owner) and not _has_changes(owner):
            raise unclear(
                "SQLAlchemy began the open transaction by itself and it has no changes, so it may never be committed. "
                "Send the task between your change and its commit, or in a begin() block"
            )
        return owner

    def outbox_for(self, connection: object) -> Outbox:
        return self._outbox

    def _choose(self, owners: list[Owner]) -> Owner:
        owners = [owner for owner in owners if self._has_outbox(owner)]
        if not owners:
            raise unclear("the open transaction is not on an engine that use_sqlalchemy names")
        # A session and its connection are one transaction.
        binds = [_bind(owner) for owner in owners if isinstance(owner, Session)]
        owners = [owner for owner in owners if owner not in binds and usage.session_of(owner) not in owners]
        owners = [owner for owner in owners if usage.was_last_used_by_caller(owner)]
        if not owners:
            raise unclear("another thread or asyncio task was the last to use the open transaction")
        if len(owners) > 1:
            raise unclear("several sessions or connections have a transaction open")
        return owners[0]

    def _has_outbox(self, owner: Owner) -> bool:
        bind = _bind(owner)
        # execution_options() copies an engine, but shares its pool.
        return bind is not None and any(bind.engine.pool is engine.pool for engine in self._engines)


def _bind(owner: Owner) -> Engine | Connection | None:
    try:
        return owner if isinstance(owner, Connection) else owner.get_bind()
    except UnboundExecutionError:  # It has a bind for each table.
        return None


def _is_in_anyio_thread() -> bool:
    """FastAPI runs each sync dependency and handler there, with a context of its own. So one can't see what another has begun."""
    return type(threading.current_thread()).__module__.startswith("anyio.")


def _was_begun_explicitly(owner: Owner) -> bool:
    if isinstance(owner, Connection):
        # Only a private field shows that a `with` block holds the transaction.
        return getattr(owner, "_trans_context_manager", None) is owner.get_transaction()
    transaction = owner.get_transaction()
    return transaction is not None and transaction.origin is SessionTransactionOrigin.BEGIN


def _has_changes(owner: Owner) -> bool:
    if isinstance(owner, Session) and (owner.new or owner.dirty or owner.deleted):
        return True
    return sync_adapter_for(owner).run(_HAS_WRITTEN, schema="outbox")  # The statement uses no schema.
