"""Finds the body and the attributes that the relay sent, whichever AWS services and libraries have wrapped them since."""

import json
from base64 import b64decode
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from ._errors import UnreadableMessage
from ._raw_json import as_string, as_text, members, parse, without_member

_ADDED_KEY = "_outbox"  # "detail": "payload_with_id" adds this key to a payload.


@dataclass
class Contents:
    """A message while its wrappers are removed."""

    body: str
    attributes: dict[str, str]
    group: str | None = None
    is_from_bus: bool = False


def unwrap_record(record: object) -> Contents:
    contents = _open(as_mapping(record))
    # With a message_id, the body is the relay's own, even if it looks like a wrapper.
    if "message_id" not in contents.attributes:
        _unwrap_notification(contents)
    if "message_id" not in contents.attributes:
        _unwrap_bus_event(contents)
    return contents


def bus_events(event: object, expected: str = "EventBridge events") -> list[object]:
    """A Custom Event Bus sends a list, unless its subscriber's MaxBatchSize is 1."""
    given = as_mapping(event)
    events = [as_mapping(it) for it in given] if isinstance(given, list) else [given]
    if not all(is_bus_event(it) for it in events):
        raise TypeError(f"expected {expected}; check the function's trigger, and that a bus subscriber's transformer is RAW")
    return events


def is_bus_event(event: object) -> bool:
    return isinstance(event, Mapping) and ("detail-type" in event or is_detail(event))


def as_mapping(record: Any) -> Any:
    if hasattr(record, "raw_event"):  # Powertools' data classes
        return record.raw_event
    if hasattr(record, "model_dump"):  # Powertools' parser. Pydantic's warnings would quote the payload.
        return record.model_dump(mode="json", by_alias=True, warnings=False)
    return getattr(getattr(record, "meta", None), "data", record)  # boto3's resources


def _open(record: Any) -> Contents:
    match record:
        case {} if is_detail(record):  # This comes first, because a payload may have any key.
            return _from_event(record)
        case ({"body": _} | {"messageAttributes": _}) as sqs:  # Through Lambda
            return _from_sqs(sqs.get("body"), sqs.get("messageAttributes"), ("stringValue", "binaryValue"), sqs.get("attributes"))
        case {"Body": body} as sqs:  # Polled
            return _from_sqs(body, sqs.get("MessageAttributes"), ("StringValue", "BinaryValue"), sqs.get("Attributes"))
        case {"Sns": {"Message": _} as notification}:
            return Contents(*_from_notification(notification))
        case {"detail-type": _} as event:
            return _from_event(event)
        case list():
            raise TypeError("expected one record, not a list; for the batch of a Custom Event Bus, use read_events")
    raise TypeError('expected an EventBridge event, or one record of SQS or SNS, such as event["Records"][0]')


def _from_event(event: Mapping[Any, Any]) -> Contents:
    return Contents(json.dumps(event, ensure_ascii=False, separators=(",", ":")), {})


def _from_sqs(body: object, attributes: object, keys: tuple[str, str], system_attributes: object) -> Contents:
    if not isinstance(body, str):
        raise UnreadableMessage("the record's body is not text; read the message before anything parses it", "body")
    string_key, binary_key = keys
    values = _values(attributes, lambda it: _binary_text(it.get(binary_key)) if it.get(string_key) is None else it[string_key])
    if values is None:
        raise UnreadableMessage("the record's message attributes are malformed", "body")
    group = system_attributes.get("MessageGroupId") if isinstance(system_attributes, Mapping) else None
    return Contents(body, {name: value for name, value in values.items() if isinstance(value, str)}, group)


def _from_notification(notification: Mapping[Any, Any]) -> tuple[str, dict[str, str]]:
    body, values = notification.get("Message"), _values(notification.get("MessageAttributes"), _notification_value)
    if not isinstance(body, str) or values is None or not all(isinstance(value, str) for value in values.values()):
        raise UnreadableMessage("the SNS notification has a malformed Message or MessageAttributes", "malformed_notification")
    return body, values


def _notification_value(attribute: Mapping[Any, Any]) -> object:
    """A notification has a Binary value in base64. It stays so unless it is text."""
    value = attribute.get("Value")
    text = _binary_text(value) if attribute.get("Type") == "Binary" else None
    return value if text is None else text


def _binary_text(value: Any) -> str | None:
    """Returns the text in a Binary attribute, if it is one. boto3 gives bytes, and Lambda base64."""
    try:
        return (value if isinstance(value, bytes) else b64decode(value, validate=True)).decode()
    except TypeError, ValueError:
        return None


def _values(attributes: object, value_of: Callable[[Mapping[Any, Any]], object]) -> dict[str, Any] | None:
    """Returns None if the attributes are malformed."""
    if attributes is None:
        return {}
    if not isinstance(attributes, Mapping) or not all(isinstance(attribute, Mapping) for attribute in attributes.values()):
        return None
    return {name: value_of(attribute) for name, attribute in attributes.items()}


def _unwrap_notification(contents: Contents) -> None:
    """SNS wraps a message for a subscription without raw message delivery."""
    wrapper = members(contents.body)
    if as_string(wrapper.get("Type", "")) == "Notification" and not _is_raw_detail(wrapper):
        contents.body, contents.attributes = _from_notification(parse(contents.body) or {})


def _metadata_key(detail: Mapping[Any, Any]) -> str:
    return "metadata" if detail.keys() == {"metadata", "data"} else _ADDED_KEY


def is_detail(record: Mapping[Any, Any]) -> bool:
    """Whether this is an event's detail alone, as a rule with the input path $.detail delivers it."""
    metadata = record.get(_metadata_key(record))
    return isinstance(metadata, Mapping) and "message_id" in metadata


def _is_raw_detail(body: dict[str, str]) -> bool:
    """The same for the members of a body, which are still JSON text."""
    return "message_id" in members(body.get(_metadata_key(body), ""))


def _unwrap_bus_event(contents: Contents) -> None:
    event = members(contents.body)
    if _is_raw_detail(event):
        text = contents.body
    elif "detail-type" in event:
        text = event.get("detail", "").strip()
    else:
        return
    detail = members(text)
    # The added key comes first, because a payload may have its own "metadata" and "data".
    if _ADDED_KEY in detail:
        metadata, body = detail[_ADDED_KEY], without_member(text, _ADDED_KEY)
    elif "metadata" in detail and "data" in detail:
        metadata, body = detail["metadata"], as_text(detail["data"])
    else:
        return
    if metadata.lstrip().startswith("{"):
        contents.body, contents.is_from_bus = body, True
        contents.attributes = {name: as_text(value) for name, value in members(metadata).items()}
