"""Sends Celery's tasks through the outbox, so that `task.delay()` commits or rolls back with the open transaction."""

from __future__ import annotations

from contextlib import AbstractContextManager
from typing import TYPE_CHECKING
from weakref import finalize

from .._connections import AsyncConnection, SyncConnection
from .._outbox import Outbox
from . import _app

if TYPE_CHECKING:
    from celery import Celery
    from sqlalchemy import Engine
    from sqlalchemy.ext.asyncio import AsyncEngine

__all__ = ["send_directly", "tasks_in", "use_django", "use_sqlalchemy"]

# The first finalizer registers the exit hook of them all. So lost tasks are reported after the application's hooks, which may commit.
finalize(_app, lambda: None)


def use_django(app: Celery, *, using: str = "default", opt_in: bool | None = None, strict: bool = False) -> None:
    """From now on, a task goes through that database's outbox. It joins `atomic(using)`, or else commits by itself.

    With `opt_in=True`, that holds only for tasks with the option `use_outbox=True`.
    `strict=True` is for tests: it takes a memory:// broker for SQS, and refuses any other broker.
    A later call replaces this one, but keeps `opt_in` unless it is given.
    """
    from ._django import DjangoDatabase

    _app.install(app, DjangoDatabase(using), is_opt_in=opt_in, is_strict=strict)


def use_sqlalchemy(
    app: Celery, *engines: Engine | AsyncEngine, outbox: Outbox | None = None, opt_in: bool = True, strict: bool = False
) -> None:
    """From now on, `tasks_in` sends tasks through the outbox. A task with `use_outbox=True` needs that block, or `send_directly`.

    `strict` works as in `use_django`. `engines` and `opt_in=True` have no effect.
    """
    from ._sqlalchemy import SqlAlchemyDatabase

    if opt_in is False or not all(hasattr(engine, "dialect") for engine in engines):
        raise TypeError("call use_sqlalchemy(app), and choose each task's session with tasks_in. Pass your own Outbox as outbox=")
    _app.install(app, SqlAlchemyDatabase(outbox or Outbox()), is_opt_in=True, is_strict=strict)


def tasks_in(connection: SyncConnection | AsyncConnection) -> AbstractContextManager[None]:
    """All of the block's tasks join the transaction of this session or connection, whatever their `use_outbox` says."""
    if connection is None:
        raise TypeError("expected the connection or session of your transaction, but got None")
    return _app.choose(connection)


def send_directly() -> AbstractContextManager[None]:
    """The block's tasks go straight to the broker, even if a transaction is open."""
    return _app.choose(None)
