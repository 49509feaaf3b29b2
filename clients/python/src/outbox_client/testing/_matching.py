"""The messages in the outbox, and which of them a test means."""

import json
from base64 import b64decode
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

from .._adapters.base import AsyncAdapter, SyncAdapter
from .._calls import Call
from .._coroutines import resolved
from .._errors import NotInTransaction
from .._message import Options
from .._schema import schema_name
from ._expected import check_for
from ._task import arguments_in, celerys_arguments_in

__tracebackhide__ = True  # pytest shows the test's own line.

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MOST_LISTED = 20


@dataclass(frozen=True)
class EnqueuedMessage:
    """A row of the outbox. `payload` is parsed if it is JSON, and `body` has the bytes that a consumer gets."""

    id: int
    message_id: UUID
    destination: str
    message_type: str
    payload: Any
    body: bytes
    message_group: str | None
    headers: dict[str, Any]
    available_at: datetime | None
    correlation_id: str | None
    traceparent: str | None
    tracestate: str | None
    content_type: str

    @property
    def args(self) -> list[Any] | None:
        """The positional arguments of a task of Celery, or of the recipe for Django's tasks. None for any other message."""
        return arguments_in(self.body)[0]

    @property
    def kwargs(self) -> dict[str, Any] | None:
        """The keyword arguments of a task of Celery, or of the recipe for Django's tasks. None for any other message."""
        return arguments_in(self.body)[1]


class Fields(Options, total=False):
    """What a test may ask of a message besides its destination and type."""

    payload: object
    args: object
    kwargs: object


async def _read_all(adapter: SyncAdapter | AsyncAdapter, schema: str) -> list[EnqueuedMessage]:
    had_begun = adapter.has_begun()
    may_read_all = await resolved(adapter.run(Call("may_read", {}, str, "true|false", needs_transaction=False), schema)) == "true"
    # A producer's login sees only the messages of its open transaction. Without one, the outbox would always look empty.
    if not may_read_all and not had_begun:
        raise NotInTransaction(
            "this login sees only the messages of its open transaction; check before the commit, or use the owner's login"
        )
    call = Call("enqueued" if may_read_all else "enqueued_in_transaction", {}, json.loads, needs_transaction=not may_read_all)
    return [read_row(row) for row in await resolved(adapter.run(call, schema))]


def delete_all() -> Call[int]:
    return Call("clear", {}, int, needs_transaction=False, role="the_owner_of_the_outbox")


def read_row(row: dict[str, Any]) -> EnqueuedMessage:
    if row["headers"].get("content_transfer_encoding") == "base64":
        del row["headers"]["content_transfer_encoding"]
        row["body"] = row["payload"] = b64decode(row["payload"])
    else:
        row["body"] = row["payload"].encode()
        if "json" in row["content_type"].lower():
            with suppress(ValueError):
                row["payload"] = json.loads(row["payload"])
    if row["available_at"] is not None:
        row["available_at"] = _EPOCH + timedelta(microseconds=int(Decimal(row["available_at"]) * 1_000_000))
    row["message_id"] = UUID(row["message_id"])
    return EnqueuedMessage(**row)


class Search:
    """Compares the messages with what a test asks for."""

    def __init__(self, destination: str | None, message_type: str | None, fields: Fields) -> None:
        # A misspelt field would match nothing, and so satisfy assert_not_enqueued.
        if unknown := set(fields) - Fields.__optional_keys__:
            raise TypeError(f"a message has no field {', '.join(sorted(unknown))}")
        named = {"destination": destination, "message_type": message_type}
        self._wanted = {name: value for name, value in named.items() if value is not None} | dict(fields)
        self._checks = [check_for(name, value) for name, value in self._wanted.items()]

    async def run(self, adapter: SyncAdapter | AsyncAdapter, schema: str | None) -> Search:
        """Fails if a match was enqueued outside its data's transaction."""
        self._messages = await _read_all(adapter, schema_name(schema))
        self.matches = [it for it in self._messages if all(check(it) for check in self._checks)]
        stray_ids, why_stray = adapter.stray_messages(schema_name(schema))
        for it in self.matches:
            if it.id in stray_ids:
                raise AssertionError(f"{it.destination} {it.message_type} was enqueued, but {why_stray}.")
        return self

    def assert_one(self) -> EnqueuedMessage:
        if len(self.matches) != 1:
            raise AssertionError(f"expected one message with {self._wanted}, but found {len(self.matches)}. {self._list(self._messages)}")
        return self.matches[0]

    def assert_none(self) -> None:
        if self.matches:
            raise AssertionError(f"expected no message with {self._wanted}, but found {len(self.matches)}. {self._list(self.matches)}")

    def _list(self, messages: list[EnqueuedMessage]) -> str:
        if not messages:
            return "The outbox is empty."
        others = [name for name in self._wanted if name not in ("destination", "message_type", "payload", "args", "kwargs")]
        lines = ["The outbox has:" if len(messages) <= _MOST_LISTED else f"The last {_MOST_LISTED} of {len(messages)}:"]
        for it in messages[-_MOST_LISTED:]:
            fields = [f"{name}={getattr(it, name)!r}" for name in others]
            args, kwargs = celerys_arguments_in(it.body)  # Celery's payload is encoded, so it would say nothing.
            contents = f"{it.payload!r:.300}" if args is None else f"args={args!r:.300} kwargs={kwargs!r:.300}"
            lines.append(" ".join([f"  {it.destination} {it.message_type} {contents}", *fields]))
        return "\n".join(lines)
