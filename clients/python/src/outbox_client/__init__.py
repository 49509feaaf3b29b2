"""Enqueues messages in a Postgres outbox, in your own transaction, and handles each once on the consumer's side."""

from ._calls import CancelOutcome, RescheduleOutcome
from ._consumer import ReceivedMessage, read_events, read_message
from ._errors import MessageIdConflict, MessageRefused, NotCommitted, NotInTransaction, OutboxError, SetupError, UnreadableMessage
from ._inbox import AsyncInbox, Inbox
from ._inbox.batch import BatchFailed, BatchResponse, Counts
from ._inbox.delivery import HandleOutcome
from ._inbox.router import ignore
from ._message import Message, message_id_for
from ._outbox import AsyncOutbox, Outbox
from ._schema import SCHEMA_VERSION, install_sql, roles_sql, upgrade_sql
from ._wake import flush, flush_after

__all__ = [
    "SCHEMA_VERSION",
    "AsyncInbox",
    "AsyncOutbox",
    "BatchFailed",
    "BatchResponse",
    "CancelOutcome",
    "Counts",
    "HandleOutcome",
    "Inbox",
    "Message",
    "MessageIdConflict",
    "MessageRefused",
    "NotCommitted",
    "NotInTransaction",
    "Outbox",
    "OutboxError",
    "ReceivedMessage",
    "RescheduleOutcome",
    "SetupError",
    "UnreadableMessage",
    "flush",
    "flush_after",
    "ignore",
    "install_sql",
    "message_id_for",
    "read_events",
    "read_message",
    "roles_sql",
    "upgrade_sql",
]
