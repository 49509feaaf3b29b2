"""Checks what your code has enqueued. It needs no relay, and sees the messages of the test's open transaction.

Pass the connection or session that your code used. `outbox_client.testing.aio` has the same functions for async ones.
"""

from typing import Unpack

from .._adapters import follow_transactions, sync_adapter_for
from .._connections import SyncConnection
from .._coroutines import run_now
from .._schema import schema_name
from ._matching import EnqueuedMessage, Fields, Search, delete_all
from ._record import sqs_record

__all__ = ["EnqueuedMessage", "assert_enqueued", "assert_not_enqueued", "clear", "enqueued", "sqs_record"]
__tracebackhide__ = True  # pytest shows the test's own line.

follow_transactions(may_import=True)  # A test may import this module before SQLAlchemy.


def enqueued(
    connection: SyncConnection,
    destination: str | None = None,
    message_type: str | None = None,
    *,
    schema: str | None = None,
    **fields: Unpack[Fields],
) -> list[EnqueuedMessage]:
    """Returns the matching messages in order, sent or not. A dict as `payload` or `headers` needs only the keys that matter."""
    return run_now(Search(destination, message_type, fields).run(sync_adapter_for(connection), schema)).matches


def assert_enqueued(
    connection: SyncConnection,
    destination: str | None = None,
    message_type: str | None = None,
    *,
    schema: str | None = None,
    **fields: Unpack[Fields],
) -> EnqueuedMessage:
    """Fails unless exactly one message matches, and returns it."""
    return run_now(Search(destination, message_type, fields).run(sync_adapter_for(connection), schema)).assert_one()


def assert_not_enqueued(
    connection: SyncConnection,
    destination: str | None = None,
    message_type: str | None = None,
    *,
    schema: str | None = None,
    **fields: Unpack[Fields],
) -> None:
    """Fails if a message matches."""
    run_now(Search(destination, message_type, fields).run(sync_adapter_for(connection), schema)).assert_none()


def clear(connection: SyncConnection, *, schema: str | None = None) -> None:
    """Deletes all messages, inbox rows and records of failures, such as those of earlier tests. Only the outbox's owner may."""
    sync_adapter_for(connection).run(delete_all(), schema_name(schema))
