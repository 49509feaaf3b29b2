"""What each call sends, and how its result is read. Nothing here touches a connection, so sync and async code share it."""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, Literal
from uuid import UUID

from ._consumer import ReceivedMessage
from ._errors import RECEIVED_AGAIN, MessageRefused, SetupError
from ._handling import being_handled
from ._json import to_json
from ._message import Message, arguments_of, current_trace, message_id_text, storable, timestamp

CancelOutcome = Literal["cancelled", "too_late", "not_found"]
RescheduleOutcome = Literal["rescheduled", "too_late", "not_found"]


@dataclass(slots=True)
class Call[T]:
    """A statement in the folder `sql`. Each returns one text that matches `pattern`, from which `read` makes the result.

    Arguments with a payload are a function, because a session must be flushed before its rows become JSON.
    """

    name: str
    arguments: dict[str, Any] | Callable[[], dict[str, Any]] = field(repr=False)
    read: Callable[[str], T]
    pattern: str = ".*"
    needs_wake: Callable[[T], bool] = lambda _: False
    enqueued_ids: Callable[[T], list[int]] = lambda _: []
    needs_transaction: bool = True
    role: str = "outbox_producer"

    def make_arguments(self) -> dict[str, Any]:
        return self.arguments if isinstance(self.arguments, dict) else self.arguments()

    def result(self, value: object) -> T:
        return self.read(checked_text(value, self.pattern))


def checked_text(value: object, pattern: str) -> str:
    if not isinstance(value, str) or not re.fullmatch(pattern, value, re.DOTALL):
        raise SetupError(f"the outbox got an unexpected {type(value).__name__} as a result; the connection must return text unchanged")
    return value


def only_value(row: object) -> object:
    """Unwraps a tuple or dict with one value. Any other row is left for `checked_text` to refuse."""
    values = list(row.values()) if isinstance(row, Mapping) else row
    return values[0] if isinstance(values, list | tuple) and len(values) == 1 else row


def enqueue(message: Message) -> Call[int]:
    trace = current_trace()

    def make_arguments() -> dict[str, Any]:
        arguments = arguments_of(message, trace)
        if "headers" in arguments:
            arguments["headers"] = to_json(arguments["headers"], "headers")
        return arguments

    return Call("enqueue", make_arguments, int, r"\d+", needs_wake=lambda _: True, enqueued_ids=lambda id: [id])


def enqueue_many(messages: Iterable[Message]) -> Call[list[int]]:
    trace = current_trace()

    def make_arguments() -> dict[str, Any]:
        array = []
        for index, message in enumerate(messages):
            if not isinstance(message, Message):
                raise TypeError(f"messages[{index}] must be a Message, but is a {type(message).__name__}")
            try:
                array.append(arguments_of(message, trace))
            except MessageRefused as error:
                raise MessageRefused(f"messages[{index}].{error}", error.field) from None
        return {"messages": to_json(array, "messages")}

    return Call("enqueue_many", make_arguments, _read_ids, r"[\d,]*", needs_wake=bool, enqueued_ids=list)


def _read_ids(text: str) -> list[int]:
    return [int(id) for id in text.split(",") if id]


def cancel(id: int | None, destination: str | None, message_id: UUID | str | None) -> Call[CancelOutcome]:
    return _change_of("cancel", _selection(id, destination, message_id), "cancelled")


def reschedule(
    id: int | None, destination: str | None, message_id: UUID | str | None, available_at: datetime | None
) -> Call[RescheduleOutcome]:
    arguments = _selection(id, destination, message_id)
    arguments["available_at"] = None if available_at is None else timestamp(available_at)
    return _change_of("reschedule", arguments, "rescheduled")


def _change_of(name: str, arguments: dict[str, Any], success: str) -> Call[Any]:
    """A success wakes the relay, because the message or the rest of its group may be due now."""
    return Call(name, arguments, str, f"{success}|too_late|not_found", needs_wake=success.__eq__)


def _selection(id: int | None, destination: str | None, message_id: UUID | str | None) -> dict[str, Any]:
    if isinstance(id, int) and destination is None and message_id is None:
        return {"id": str(id)}
    if id is None and destination is not None and message_id is not None:
        return {"destination": storable(destination, "destination"), "message_id": message_id_text(message_id)}
    raise TypeError("pass either the number that enqueue returned, or both destination= and message_id=")


def receive(consumer: str, message: ReceivedMessage | UUID | str) -> Call[bool]:
    arguments = _inbox_row(consumer, message)
    # Postgres refuses this too, but only on the handler's connection. On a second connection, the call would wait for the handler.
    if (handling := being_handled.get()) and arguments.items() <= handling.row.items():
        raise SetupError(RECEIVED_AGAIN)
    return Call("receive", arguments, lambda text: text == "true", "true|false", role="outbox_consumer")


def receive_for(consumer: str, message: ReceivedMessage | UUID, keep: timedelta | None) -> Call[str]:
    """Returns the database's id, or nothing for a duplicate."""
    interval = None if keep is None else f"{keep.days} days {keep.seconds} seconds {keep.microseconds} microseconds"
    arguments = _inbox_row(consumer, message) | {"keep": interval}
    return Call("receive_for", arguments, str, r"(\d[\d.]* .+)?", role="outbox_consumer")


def _inbox_row(consumer: str, message: ReceivedMessage | UUID | str) -> dict[str, Any]:
    message_id = message.inbox_id if isinstance(message, ReceivedMessage) else message
    return {"consumer": storable(consumer, "consumer"), "message_id": message_id_text(message_id)}
