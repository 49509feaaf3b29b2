"""Finds the adapter for a connection. A library is imported only when one of its connections is used."""

import sys
from contextlib import suppress
from functools import lru_cache
from importlib import import_module
from typing import Any

from .base import AsyncAdapter, SyncAdapter

# Each has a module of the same name here, whose ADAPTERS maps the library's classes to adapters.
_LIBRARIES = ("asyncpg", "django", "psycopg", "psycopg2", "sqlalchemy")


def sync_adapter_for(connection: Any) -> SyncAdapter:
    adapter = _adapter_class(connection.__class__)
    if not issubclass(adapter, SyncAdapter):
        raise TypeError("this connection is async, so use AsyncOutbox, or outbox_client.testing.aio in a test")
    return adapter(connection)


def async_adapter_for(connection: Any) -> AsyncAdapter:
    adapter = _adapter_class(connection.__class__)
    if not issubclass(adapter, AsyncAdapter):
        raise TypeError("this connection is not async, so use Outbox, or outbox_client.testing in a test")
    return adapter(connection)


def follow_transactions(*, may_import: bool = False) -> None:
    """Starts before the first call, because that call may already be a late one, be in a savepoint, or follow a commit."""
    if may_import or "sqlalchemy" in sys.modules:
        with suppress(ImportError):  # SQLAlchemy 1 is not supported.
            import_module(".sqlalchemy_events", __name__).follow_transactions()


def watch_other_connections() -> None:
    """A handler may use SQLAlchemy, Django or Celery, whichever library its inbox has."""
    follow_transactions()
    if "celery.app.base" in sys.modules:
        import_module("..celery", __name__)
    if "django.db" in sys.modules and sys.modules["django.conf"].settings.configured:
        import_module(".django_writes", __name__).watch_connections()


@lru_cache  # Bounded, because each sessionmaker() creates a class.
def _adapter_class(connection_class: Any) -> type:
    for parent in connection_class.__mro__:
        library = parent.__module__.partition(".")[0]
        if library in _LIBRARIES:
            adapters: dict[type, type] = import_module(f".{library}", __name__).ADAPTERS
            if parent in adapters:
                return adapters[parent]
    raise TypeError(f"expected the connection or session of your transaction, but got a {connection_class.__name__}")
