"""The functions of `outbox_client.testing` on Django's connections."""

from typing import Unpack
from urllib.parse import quote

from django.db import DEFAULT_DB_ALIAS, connections

from .. import testing
from ..testing._matching import EnqueuedMessage, Fields
from ..testing._record import sqs_record
from . import _settings

__all__ = ["assert_enqueued", "assert_not_enqueued", "clear", "database_url", "enqueued", "sqs_record"]
__tracebackhide__ = True  # pytest shows the test's own line.


def enqueued(
    destination: str | None = None, message_type: str | None = None, *, using: str = DEFAULT_DB_ALIAS, **fields: Unpack[Fields]
) -> list[EnqueuedMessage]:
    """Returns the matching messages in order, sent or not. A dict as `payload` or `headers` needs only the keys that matter."""
    return testing.enqueued(connections[using], destination, message_type, schema=_settings.schema(using), **fields)


def assert_enqueued(
    destination: str | None = None, message_type: str | None = None, *, using: str = DEFAULT_DB_ALIAS, **fields: Unpack[Fields]
) -> EnqueuedMessage:
    """Fails unless exactly one message matches, and returns it."""
    return testing.assert_enqueued(connections[using], destination, message_type, schema=_settings.schema(using), **fields)


def assert_not_enqueued(
    destination: str | None = None, message_type: str | None = None, *, using: str = DEFAULT_DB_ALIAS, **fields: Unpack[Fields]
) -> None:
    """Fails if a message matches."""
    testing.assert_not_enqueued(connections[using], destination, message_type, schema=_settings.schema(using), **fields)


def clear(*, using: str = DEFAULT_DB_ALIAS) -> None:
    """Deletes all messages, inbox rows and records of failures. Only the outbox's owner may."""
    testing.clear(connections[using], schema=_settings.schema(using))


def database_url(*, using: str = DEFAULT_DB_ALIAS) -> str:
    """Returns the URL of the database that Django is connected to, for a real relay. In a test, that is the test database."""
    connection = connections[using]
    connection.ensure_connection()
    info = connection.connection.info
    user, password, name = (quote(part or "", safe="") for part in (info.user, info.password, info.dbname))
    host = f"[{info.host}]" if ":" in info.host else quote(info.host, safe="")
    uses_tls = getattr(connection.connection, "pgconn", info).ssl_in_use  # psycopg 3 or 2
    return f"postgres://{user}:{password}@{host}:{info.port}/{name}" + ("" if uses_tls else "?sslmode=disable")
