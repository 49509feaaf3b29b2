"""The functions of `outbox_client.testing` for async connections and sessions."""

from typing import Unpack

from .._adapters import async_adapter_for
from .._connections import AsyncConnection
from .._schema import schema_name
from ._matching import EnqueuedMessage, Fields, Search, delete_all
from ._record import sqs_record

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
    return (await Search(destination, message_type, fields).run(async_adapter_for(connection), schema)).matches


async def assert_enqueued(
    connection: AsyncConnection,
    destination: str | None = None,
    message_type: str | None = None,
    *,
    schema: str | None = None,
    **fields: Unpack[Fields],
) -> EnqueuedMessage:
    """Fails unless exactly one message matches, and returns it."""
    return (await Search(destination, message_type, fields).run(async_adapter_for(connection), schema)).assert_one()


async def assert_not_enqueued(
    connection: AsyncConnection,
    destination: str | None = None,
    message_type: str | None = None,
    *,
    schema: str | None = None,
    **fields: Unpack[Fields],
) -> None:
    """Fails if a message matches."""
    (await Search(destination, message_type, fields).run(async_adapter_for(connection), schema)).assert_none()


async def clear(connection: AsyncConnection, *, schema: str | None = None) -> None:
    """Deletes all messages, inbox rows and records of failures, such as those of earlier tests. Only the outbox's owner may."""
    await async_adapter_for(connection).run(delete_all(), schema_name(schema))
