"""The Django app, and the outbox's calls on Django's connections. Each call needs `transaction.atomic()` around it."""

from collections.abc import Iterable
from datetime import datetime
from typing import Unpack
from uuid import UUID

from django.db import DEFAULT_DB_ALIAS, connections

from .._calls import CancelOutcome, RescheduleOutcome
from .._consumer import ReceivedMessage
from .._inbox.router import ignore
from .._message import Message, Options
from ._inbox import Inbox
from ._settings import configured_outbox

__all__ = ["Inbox", "cancel", "enqueue", "enqueue_many", "ignore", "receive", "reschedule"]


def enqueue(destination: str, message_type: str, payload: object, *, using: str = DEFAULT_DB_ALIAS, **options: Unpack[Options]) -> int:
    """Enqueues a message and returns its row id. A `str` or `bytes` payload arrives as it is, and any other becomes JSON."""
    return configured_outbox(using).enqueue(connections[using], destination, message_type, payload, **options)


def enqueue_many(messages: Iterable[Message], *, using: str = DEFAULT_DB_ALIAS) -> list[int]:
    """Enqueues all messages in one statement, and returns their row ids in the same order."""
    return configured_outbox(using).enqueue_many(connections[using], messages)


def cancel(
    id: int | None = None, *, destination: str | None = None, message_id: UUID | str | None = None, using: str = DEFAULT_DB_ALIAS
) -> CancelOutcome:
    """Deletes a message, unless a relay has claimed it. Pass its row id, or its destination and message id."""
    return configured_outbox(using).cancel(connections[using], id, destination=destination, message_id=message_id)


def reschedule(
    id: int | None = None,
    *,
    destination: str | None = None,
    message_id: UUID | str | None = None,
    available_at: datetime | None,
    using: str = DEFAULT_DB_ALIAS,
) -> RescheduleOutcome:
    """Changes when a message is due, unless a relay has claimed it. `None` means now."""
    return configured_outbox(using).reschedule(
        connections[using], id, destination=destination, message_id=message_id, available_at=available_at
    )


def receive(consumer: str, message: ReceivedMessage | UUID | str, *, using: str = DEFAULT_DB_ALIAS) -> bool:
    """Returns True the first time that this consumer sees the message. Do the work in the same transaction.

    Pass what `read_message` returned, or its `inbox_id`.
    """
    return configured_outbox(using).receive(connections[using], consumer, message)
