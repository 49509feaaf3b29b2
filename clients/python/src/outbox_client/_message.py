"""A message to enqueue, and the arguments that SQL takes for it."""

import hashlib
import sys
from base64 import b64encode
from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime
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
    """Derives a message id from an event's type and its key, such as an order's id. SQL's `outbox.message_id_for` gives the same."""
    if key is None:  # An unsaved row has no id yet, and all such events would count as one.
        raise ValueError("the key of a message id must not be None")
    digest = bytearray(hashlib.sha256(f"{message_type}\n{key}".encode()).digest()[:16])
    digest[6] = digest[6] & 0x0F | 0x80  # Version 8
    digest[8] = digest[8] & 0x3F | 0x80  # The variant of RFC 9562
    return UUID(bytes=bytes(digest))


def arguments_of(message: Message, trace: Mapping[str, str]) -> dict[str, Any]:
    """Returns the fields that are set. All are text, except the headers."""
    arguments: dict[str, Any] = {"destination": message.destination, "message_type": message.message_type}
    if isinstance(message.payload, str):
        arguments["payload"] = message.payload
    elif isinstance(message.payload, (bytes, bytearray, memoryview)):
        arguments["payload_base64"] = b64encode(message.payload).decode()
    else:
        arguments["payload"] = to_json(message.payload, "payload")
    if message.message_group is not None:
        arguments["message_group"] = str(message.message_group)
    if message.message_id is not None:
        arguments["message_id"] = str(message.message_id)
    if message.headers:
        arguments["headers"] = message.headers
    if message.available_at is not None:
        arguments["available_at"] = timestamp(message.available_at)
    if message.correlation_id is not None:
        arguments["correlation_id"] = str(message.correlation_id)
    if message.content_type is not None:
        arguments["content_type"] = message.content_type
    if message.traceparent is None:
        arguments.update(trace)
    else:
        arguments["traceparent"] = message.traceparent
    if message.tracestate is not None:
        arguments["tracestate"] = message.tracestate
    return arguments


def timestamp(available_at: datetime) -> str:
    if not isinstance(available_at, datetime) or available_at.utcoffset() is None:
        raise MessageRefused("available_at must be a datetime with a time zone", "available_at")
    return available_at.isoformat()


def current_trace() -> dict[str, str]:
    """Returns `traceparent` and `tracestate` of OpenTelemetry's current span, if there is one."""
    trace: dict[str, str] = {}
    if "opentelemetry.trace" in sys.modules:  # Without this module, nothing can have started a span.
        _propagator().inject(trace)
    return trace


@cache
def _propagator() -> Any:
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    return TraceContextTextMapPropagator()
