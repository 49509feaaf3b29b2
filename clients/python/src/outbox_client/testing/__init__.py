"""Checks what your code has enqueued. It needs no relay, and sees the messages of the test's open transaction.

Pass the connection or session that your code used. `outbox_client.testing.aio` has the same functions for async ones.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from .._adapters import sync_adapter_for
from .._schema import schema_name
from ._matching import EnqueuedMessage, Fields, Search, delete_all, may_read_all, read_all

if TYPE_CHECKING:
    from typing_extensions import Unpack

__all__ = ["EnqueuedMessage", "assert_enqueued", "assert_not_enqueued", "clear", "enqueued"]
__tracebackhide__ = True  # pytest shows the test's own line.


def enqueued(
    connection: object,
    destination: str | None = None,
    message_type: str | None = None,
    *,
    schema: str | None = None,
    **fields: Unpack[Fields],
) -> list[EnqueuedMessage]:
    """Returns the matching messages in order, sent or not. A dict as `payload` or `headers` needs only the keys that matter."""
    return Search(_messages(connection, schema), destination, message_type, fields).matches


def assert_enqueued(
    connection: object,
    destination: str | None = None,
    message_type: str | None = None,
    *,
    schema: str | None = None,
    **fields: Unpack[Fields],
) -> EnqueuedMessage:
    """Fails unless exactly one message matches, and returns it."""
    return Search(_messages(connection, schema), destination, message_type, fields).assert_one()


def assert_not_enqueued(
    connection: object,
    destination: str | None = None,
    message_type: str | None = None,
    *,
    schema: str | None = None,
    **fields: Unpack[Fields],
) -> None:
    """Fails if a message matches."""
    Search(_messages(connection, schema), destination, message_type, fields).assert_none()


def clear(connection: object, *, schema: str | None = None) -> None:
    """Deletes all messages and inbox rows, such as those that earlier tests committed. Only the outbox's owner may."""
    sync_adapter_for(connection).run(delete_all(), schema_name(schema))


def _messages(connection: object, schema: str | None) -> list[EnqueuedMessage]:
    adapter = sync_adapter_for(connection)
    is_allowed = adapter.run(may_read_all(), schema_name(schema))
    return adapter.run(read_all(is_allowed=is_allowed), schema_name(schema))
