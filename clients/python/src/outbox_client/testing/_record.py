"""Turns a message into the record that Lambda gives a consumer. docs/reference/limits.md has the relay's rules for attributes."""

import hashlib
import re
import time
from base64 import b64encode
from decimal import Decimal
from typing import Any
from uuid import uuid4

from .._message import Message
from ._matching import EnqueuedMessage
from ._plain import as_enqueued

_MOST_ATTRIBUTES = 10
_REGION, _ACCOUNT = "us-east-1", "000000000000"
_FIFO_GROUP = re.compile(r"[!-~]{1,128}")
_TRACEPARENT = re.compile(r"(?!ff)([0-9a-f]{2})-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-([0-9a-f]{2})(-.*)?")


def sqs_record(message: Message | EnqueuedMessage, *, fifo: bool = False) -> dict[str, Any]:
    """Returns the message as one of the `Records` of Lambda's SQS event. Each call makes a new copy, with its own SQS id.

    A `Message` needs no database. Without a `message_id`, it gets a new one in each call.
    A standard queue doesn't deliver the message group. Pass `fifo=True` if the destination is a FIFO queue.
    """
    if isinstance(message, Message):
        message = as_enqueued(message)
    if not isinstance(message, EnqueuedMessage):
        raise TypeError("sqs_record takes one message: a Message, or the result of assert_enqueued")
    body, headers = message.body, message.headers
    if isinstance(message.payload, bytes):
        body, headers = b64encode(body), headers | {"content_transfer_encoding": "base64"}
    now = str(int(time.time() * 1000))
    return {
        "messageId": str(uuid4()),
        "receiptHandle": str(uuid4()),
        "body": body.decode(),
        "attributes": {
            "ApproximateReceiveCount": "1",
            "SentTimestamp": now,
            "SenderId": _ACCOUNT,
            "ApproximateFirstReceiveTimestamp": now,
            **_trace_header(message.traceparent or ""),
            **(_fifo_attributes(message) if fifo else {}),
        },
        "messageAttributes": {name: _typed(value) for name, value in _attributes(message, headers).items()},
        "md5OfBody": hashlib.md5(body, usedforsecurity=False).hexdigest(),
        "eventSource": "aws:sqs",
        "eventSourceARN": f"arn:aws:sqs:{_REGION}:{_ACCOUNT}:{message.destination.removesuffix('.fifo')}{'.fifo' if fifo else ''}",
        "awsRegion": _REGION,
    }


def _attributes(message: EnqueuedMessage, headers: dict[str, Any]) -> dict[str, Any]:
    attributes = {"message_id": str(message.message_id), "message_type": message.message_type, **headers}
    content_type = None if message.content_type == "application/json" else message.content_type
    attributes |= {name: value for name, value in [("content_type", content_type), ("correlation_id", message.correlation_id)] if value}
    if len(attributes) > _MOST_ATTRIBUTES:
        raise ValueError("the relay would mark this message as dead: its headers leave no room for its content_type or correlation_id")
    most_needed_first = [
        ("traceparent", message.traceparent),
        ("content_type", message.content_type),
        ("tracestate", message.tracestate if message.traceparent else None),
    ]
    for name, value in most_needed_first:
        if value and len(attributes) < _MOST_ATTRIBUTES:
            attributes.setdefault(name, value)
    return attributes


def _typed(value: str | float) -> dict[str, Any]:
    # Postgres writes a number without an exponent.
    text, data_type = (value, "String") if isinstance(value, str) else (format(Decimal(str(value)), "f"), "Number")
    return {"stringValue": text, "stringListValues": [], "binaryListValues": [], "dataType": data_type}


def _fifo_attributes(message: EnqueuedMessage) -> dict[str, str]:
    group = message.message_group or str(message.message_id)
    if not _FIFO_GROUP.fullmatch(group):
        group = f"sha256:{hashlib.sha256(group.encode()).hexdigest()}"
    return {"MessageGroupId": group, "MessageDeduplicationId": str(message.message_id), "SequenceNumber": f"{message.id:020}"}


def _trace_header(traceparent: str) -> dict[str, str]:
    parts = _TRACEPARENT.fullmatch(traceparent)
    if not parts:
        return {}
    version, trace, span, flags, rest = parts.groups()
    if version == "00" and rest:
        return {}
    return {"AWSTraceHeader": f"Root=1-{trace[:8]}-{trace[8:]};Parent={span};Sampled={int(flags, 16) & 1}"}
