"""Finds the relay's message in what a consumer receives, however it was wrapped."""

import json
import re
from base64 import b64decode, b64encode
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any
from uuid import UUID

from ._cloud_event import CloudEvent
from ._errors import UnreadableMessage
from ._raw_json import parse
from ._source import inbox_id
from ._transport import Contents, bus_events, unwrap_record

_ENCODING = "content_transfer_encoding"
_POINTER_SIZE = "ExtendedPayloadSize"
_HYPHENATED = "[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}"
_UUID = re.compile(rf"(urn:uuid:)?{_HYPHENATED}|\{{{_HYPHENATED}\}}|[0-9a-fA-F]{{32}}")


@dataclass(frozen=True)
class ReceivedMessage:
    """A message as it was enqueued. `attributes` has the headers, and others such as `correlation_id` and `traceparent`."""

    message_id: UUID
    message_type: str | None
    message_group: str | None
    body: bytes = field(repr=False)
    attributes: Mapping[str, str] = field(repr=False)

    @property
    def source(self) -> str | None:
        """The name of the outbox that it came from, if the relay serves many."""
        return self.attributes.get("outbox_source")

    @property
    def inbox_id(self) -> UUID:
        """The id by which to drop duplicates. Two sources may use the same `message_id`, so it is derived from both."""
        return inbox_id(self.source, self.message_id)

    def text(self) -> str:
        return self.body.decode()

    def json(self) -> Any:
        return json.loads(self.body)


def read_message(record: object, *, s3: Any = None, bucket: str | None = None) -> ReceivedMessage:
    """Reads a record of an SQS or SNS event, an EventBridge event, or a polled message. Powertools' and boto3's classes work too.

    To fetch large bodies, pass a boto3 client as `s3` and name your `bucket`. Raises UnreadableMessage.
    """
    contents = unwrap_record(record)
    if _POINTER_SIZE in contents.attributes:
        contents.body = _fetch_body(contents.body, contents.attributes.pop(_POINTER_SIZE), s3, bucket)
    if event := CloudEvent.parse(contents.body):
        _read_cloud_event(contents, event)
    message_id, body = message_id_in(contents), _decoded(contents)
    return ReceivedMessage(message_id, contents.attributes.get("message_type"), contents.group, body, contents.attributes)


def contents_without_body(record: object) -> Contents:
    """Has the attributes of `read_message`, but fetches and decodes nothing."""
    contents = unwrap_record(record)
    if event := CloudEvent.parse(contents.body):
        _read_cloud_event(contents, event)
    return contents


def read_events(event: object) -> Iterator[ReceivedMessage]:
    """Reads what an event bus gives to Lambda, in order: one event, or a list from a Custom Event Bus.

    Raises UnreadableMessage when it reaches such an event. Let every exception end the function, or the batch counts as delivered.
    """
    return map(read_message, bus_events(event))


def _fetch_body(pointer: str, size: str, s3: Any, bucket: str | None) -> str:
    named_bucket, key = _read_pointer(pointer, size)
    if s3 is None or bucket is None:
        raise UnreadableMessage("the body is in S3, so pass s3= and bucket= to read_message or to the inbox", "body_in_s3")
    # Anyone who may send to the queue can name any bucket.
    if named_bucket != bucket:
        raise UnreadableMessage(f"the body is in another bucket than {bucket}", "body_in_s3")
    body: bytes = s3.get_object(Bucket=bucket, Key=key)["Body"].read()
    if len(body) != int(size):
        raise UnreadableMessage(f"the S3 object's size differs from {_POINTER_SIZE}; check whether it was overwritten", "body_in_s3")
    return body.decode(errors="surrogateescape")  # _decoded refuses it unless it is UTF-8.


def _read_pointer(pointer: str, size: str) -> tuple[str, str]:
    match parse(pointer):
        case [str(), {"s3BucketName": str(bucket), "s3Key": str(key)}] if re.fullmatch("[0-9]{1,19}", size):
            return bucket, key
    raise UnreadableMessage(f"the message has {_POINTER_SIZE}, but its body is not an S3 pointer", "malformed_pointer")


def _read_cloud_event(contents: Contents, event: CloudEvent) -> None:
    """Opens the relay's envelope. A producer's own event stays whole, and is read only if the message has lost its attributes."""
    is_envelope = not contents.is_from_bus and event.is_envelope(contents.attributes)
    if is_envelope or "message_id" not in contents.attributes:
        contents.attributes = event.attributes() | contents.attributes
        contents.group = event.fields.get("partitionkey", contents.group)
    if is_envelope:
        contents.attributes["content_type"] = event.fields.get("datacontenttype", "application/json")
        if event.has_base64:
            contents.attributes[_ENCODING] = "base64"
        contents.body = event.payload(is_base64=contents.attributes.get(_ENCODING) == "base64")


def message_id_in(contents: Contents) -> UUID:
    if "message_id" not in contents.attributes:
        advice = (
            'poll with MessageAttributeNames=["All"], and check whether another sender uses this queue. '
            'On a bus, the destination\'s detail must be "wrapped" or "payload_with_id", '
            "and a rule's input path must keep the whole detail"
        )
        raise UnreadableMessage(f"the message has no message_id; {advice}", "no_message_id")
    if not _UUID.fullmatch(contents.attributes["message_id"]):
        raise UnreadableMessage("the message_id is not a UUID; check whether another sender uses this queue", "message_id_not_uuid")
    return UUID(contents.attributes["message_id"])


def _decoded(contents: Contents) -> bytes:
    with suppress(ValueError):
        sent = contents.body.encode()
        if contents.attributes.get(_ENCODING) != "base64":
            return sent
        del contents.attributes[_ENCODING]  # A consumer that enqueues these attributes again must not mark its payload as base64.
        decoded = b64decode(sent)
        if b64encode(decoded) == sent:  # b64decode skips whatever it can't decode.
            return decoded
    raise UnreadableMessage("the body is not valid text or base64", "body")
