"""A message to enqueue, and the arguments that SQL takes for it."""

import hashlib
import sys
from base64 import b64encode
from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime
from enum import Enum
from functools import cache
from typing import Any, TypedDict
from uuid import UUID

from ._errors import MessageRefused
from ._json import to_json

Key = str | int | UUID
Headers = Mapping[str, str | int | float | UUID]


@dataclass(slots=True)
class Message:
    """One message for `enqueue_many`. A `str` or `bytes` payload arrives as it is, and any other becomes JSON."""

    destination: str
    message_type: str
    payload: object = field(repr=False)
    _: KW_ONLY
    message_group: Key | None = None
    message_id: UUID | str | None = None
    headers: Headers | None = field(default=None, repr=False)
    available_at: datetime | None = None
    correlation_id: Key | None = None
    traceparent: str | None = None
    tracestate: str | None = None
    content_type: str | None = None


class Options(TypedDict, total=False):
    """The optional fields of `Message`, as keyword arguments."""

    message_group: Key | None
    message_id: UUID | str | None
    headers: Headers | None
    available_at: datetime | None
    correlation_id: Key | None
    traceparent: str | None
    tracestate: str | None
    content_type: str | None


def message_id_for(message_type: str, key: Key) -> UUID:
    """Derives a message id from an event, so that a retry enqueues nothing new. SQL's `outbox.message_id_for` returns the same id.

    The key must identify one event of that type. If an order can be edited twice, use `f"{order.id}:{order.version}"`.
    """
    name = storable(message_type, "message_type") + "\n" + key_text(key, "key")
    digest = bytearray(hashlib.sha256(name.encode()).digest()[:16])
    digest[6] = digest[6] & 0x0F | 0x80  # Version 8
    digest[8] = digest[8] & 0x3F | 0x80  # The variant of RFC 9562
    return UUID(bytes=bytes(digest))


def arguments_of(message: Message, trace: Mapping[str, str]) -> dict[str, Any]:
    """Returns the fields that are set. All are text, except the headers."""
    arguments: dict[str, Any] = {
        "destination": storable(message.destination, "destination"),
        "message_type": storable(message.message_type, "message_type"),
    }
    payload = message.payload
    if isinstance(payload, (bytes, bytearray, memoryview)):
        arguments["payload_base64"] = b64encode(payload).decode()
    else:
        arguments["payload"] = storable(payload if isinstance(payload, str) else to_json(payload, "payload"), "payload")
    if message.message_id is not None:
        arguments["message_id"] = message_id_text(message.message_id)
    if message.headers:
        arguments["headers"] = _checked_headers(message.headers)
    if message.available_at is not None:
        arguments["available_at"] = timestamp(message.available_at)
    if message.traceparent is None:
        arguments |= trace
    for name in ("message_group", "correlation_id", "content_type", "traceparent", "tracestate"):
        if (value := getattr(message, name)) is not None:
            arguments[name] = key_text(value, name) if name in ("message_group", "correlation_id") else storable(value, name)
    return arguments


def storable(text: object, field: str) -> str:
    """Returns the text if Postgres can store it. Otherwise each driver would fail in its own way."""
    if not isinstance(text, str):
        raise MessageRefused(f"{field} must be a str, but is a {type(text).__name__}", field)
    if "\0" in text:
        raise MessageRefused(f"{field} contains NUL", field)
    if not text.isascii():
        try:
            text.encode()
        except UnicodeEncodeError:
            raise MessageRefused(f"{field} contains a lone surrogate", field) from None
    return text


def key_text(key: object, field: str) -> str:
    """Refuses other objects, such as a model or an unsaved row's None. Their str() may be the same for different rows."""
    if isinstance(key, Enum):
        key = key.value
    if isinstance(key, str):
        return storable(key, field)
    if isinstance(key, (int, UUID)) and not isinstance(key, bool):
        return str(key)
    raise MessageRefused(f"{field} must be a str, int or UUID, but is a {type(key).__name__}", field)


def message_id_text(message_id: object) -> str:
    text = storable(str(message_id), "message_id")
    try:
        UUID(text)
    except ValueError:
        raise MessageRefused("message_id must be a UUID; derive one with message_id_for(message_type, key)", "message_id") from None
    return text


def _checked_headers(headers: Headers) -> Headers:
    if not isinstance(headers, Mapping):
        raise MessageRefused(f"headers must be a dict, but is a {type(headers).__name__}", "headers")
    for name, value in headers.items():
        storable(str(name), "headers")
        if isinstance(value, str):
            storable(value, "headers")
        elif not isinstance(value, int):
            to_json(value, "headers")  # It refuses NaN and unknown objects.
    return headers


def timestamp(available_at: datetime) -> str:
    if not isinstance(available_at, datetime) or available_at.utcoffset() is None:
        raise MessageRefused("available_at must be a datetime with a time zone", "available_at")
    return available_at.isoformat()


def current_trace() -> dict[str, str]:
    """Returns `traceparent` and `tracestate` of OpenTelemetry's current span, if there is one."""
    trace: dict[str, str] = {}
    if "opentelemetry.trace" in sys.modules:  # Without this module, nothing can have started a span.
        trace_propagator().inject(trace)
    return trace


@cache
def trace_propagator() -> Any:
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    return TraceContextTextMapPropagator()
