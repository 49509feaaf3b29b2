"""The functions of `outbox_client.testing` for async connections and sessions."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .._adapters import async_adapter_for
from .._connections import AsyncConnection
from .._schema import schema_name
from ._matching import Contents, EnqueuedMessage, Fields, Search, delete_all, may_read_all, read_all
from ._record import sqs_record

if TYPE_CHECKING:
    from typing_extensions import Unpack

__all__ = ["assert_enqueued", "assert_not_enqueued", "clear", "enqueued", "sqs_record"]
__tracebackhide__ = True  # pytest shows the test's own line.


async def enqueued(
    connection: AsyncConnection,
    destination: str | None = None,
    message_type: str | None = None,
    *,
    schema: str | None = None,
    **fields: Unpack[Fields],
) -> list[EnqueuedMessage]:
    """Returns the matching messages in order, sent or not. A dict as `payload` or `headers` needs only the keys that matter."""
    return Search(await _contents(connection, schema), destination, message_type, fields).matches


async def assert_enqueued(
    connection: AsyncConnection,
    destination: str | None = None,
    message_type: str | None = None,
    *,
    schema: str | None = None,
    **fields: Unpack[Fields],
) -> EnqueuedMessage:
    """Fails unless exactly one message matches, and returns it."""
    return Search(await _contents(connection, schema), destination, message_type, fields).assert_one()


async def assert_not_enqueued(
    connection: AsyncConnection,
    destination: str | None = None,
    message_type: str | None = None,
    *,
    schema: str | None = None,
    **fields: Unpack[Fields],
) -> None:
    """Fails if a message matches."""
    Search(await _contents(connection, schema), destination, message_type, fields).assert_none()


async def clear(connection: AsyncConnection, *, schema: str | None = None) -> None:
    """Deletes all messages and inbox rows, such as those that earlier tests committed. Only the outbox's owner may."""
    await async_adapter_for(connection).run(delete_all(), schema_name(schema))


async def _contents(connection: AsyncConnection, schema: str | None) -> Contents:
    adapter, name = async_adapter_for(connection), schema_name(schema)
    had_begun = adapter.has_begun()
    is_allowed = await adapter.run(may_read_all(), name)
    messages = await adapter.run(read_all(is_allowed=is_allowed, had_begun=had_begun), name)
    return Contents(messages, *adapter.stray_messages(name))
