"""Checks what your code has enqueued. It needs no relay, and sees the messages of the test's open transaction.

Pass the connection or session that your code used. `outbox_client.testing.aio` has the same functions for async ones.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from .._adapters import sync_adapter_for, watch_for_stray_messages
from .._connections import SyncConnection
from .._schema import schema_name
from ._matching import Contents, EnqueuedMessage, Fields, Search, delete_all, may_read_all, read_all
from ._record import sqs_record

if TYPE_CHECKING:
    from typing_extensions import Unpack

__all__ = ["EnqueuedMessage", "assert_enqueued", "assert_not_enqueued", "clear", "enqueued", "sqs_record"]
__tracebackhide__ = True  # pytest shows the test's own line.

watch_for_stray_messages()


def enqueued(
    connection: SyncConnection,
    destination: str | None = None,
    message_type: str | None = None,
    *,
    schema: str | None = None,
    **fields: Unpack[Fields],
) -> list[EnqueuedMessage]:
    """Returns the matching messages in order, sent or not. A dict as `payload` or `headers` needs only the keys that matter."""
    return Search(_contents(connection, schema), destination, message_type, fields).matches


def assert_enqueued(
    connection: SyncConnection,
    destination: str | None = None,
    message_type: str | None = None,
    *,
    schema: str | None = None,
    **fields: Unpack[Fields],
) -> EnqueuedMessage:
    """Fails unless exactly one message matches, and returns it."""
    return Search(_contents(connection, schema), destination, message_type, fields).assert_one()


def assert_not_enqueued(
    connection: SyncConnection,
    destination: str | None = None,
    message_type: str | None = None,
    *,
    schema: str | None = None,
    **fields: Unpack[Fields],
) -> None:
    """Fails if a message matches."""
    Search(_contents(connection, schema), destination, message_type, fields).assert_none()


def clear(connection: SyncConnection, *, schema: str | None = None) -> None:
    """Deletes all messages and inbox rows, such as those that earlier tests committed. Only the outbox's owner may."""
    sync_adapter_for(connection).run(delete_all(), schema_name(schema))


def _contents(connection: SyncConnection, schema: str | None) -> Contents:
    adapter, name = sync_adapter_for(connection), schema_name(schema)
    had_begun = adapter.has_begun()
    is_allowed = adapter.run(may_read_all(), name)
    return Contents(adapter.run(read_all(is_allowed=is_allowed, had_begun=had_begun), name), *adapter.stray_messages(name))
