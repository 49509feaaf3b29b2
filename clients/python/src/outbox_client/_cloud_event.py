"""Tells the relay's CloudEvents envelope from a producer's own event, and opens it. contributing/packages.md has the rules."""

import re
from collections.abc import Mapping

from ._raw_json import as_string, is_json, members

_CONTENT_TYPE = "application/cloudevents+json"
_DEFAULT_SOURCE_PREFIX = "/outbox/"
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z", re.ASCII)

# The fields that the relay writes before the data, in its order.
_FIELDS = ("specversion", "id", "source", "type", "datacontenttype", "time", "traceparent", "tracestate", "correlationid", "partitionkey")

# Fields, and the message attributes that they stand for.
_ATTRIBUTES = {
    "id": "message_id",
    "type": "message_type",
    "correlationid": "correlation_id",
    "traceparent": "traceparent",
    "tracestate": "tracestate",
}


class CloudEvent:
    """A body that is a CloudEvent, from the relay or from a producer."""

    def __init__(self, body: str) -> None:
        self._body = body
        self._members = members(body)
        self.fields = {name: text for name in _FIELDS if (text := as_string(self._members.get(name, ""))) is not None}
        self.has_base64 = "data_base64" in self._members

    @classmethod
    def parse(cls, body: str) -> CloudEvent | None:
        if '"specversion"' not in body:
            return None
        event = cls(body)
        return event if "specversion" in event.fields and "id" in event.fields else None

    def attributes(self) -> dict[str, str]:
        return {attribute: self.fields[name] for name, attribute in _ATTRIBUTES.items() if name in self.fields}

    def is_envelope(self, attributes: Mapping[str, str]) -> bool:
        expected = {"content_type": _CONTENT_TYPE, "message_id": self.fields["id"], "message_type": self.fields.get("type")}
        if any(attributes.get(name, value) != value for name, value in expected.items()):
            return False
        if self._members.keys() - self.fields.keys() not in ({"data"}, {"data_base64"}):
            return False
        if "source" not in self.fields:
            # Every real event has a source, so this is a shortened envelope unless its producer declared it.
            return "content_type" not in attributes
        if self.fields["source"].startswith(_DEFAULT_SOURCE_PREFIX):
            return True
        # A forwarder that drops the attributes may also reformat the JSON.
        return bool(_TIME.fullmatch(self.fields.get("time", ""))) and ("message_id" not in attributes or self._has_the_relays_layout())

    def _has_the_relays_layout(self) -> bool:
        fields = "".join(f'"{name}":{self._members[name].strip()},' for name in self.fields)
        return self._body.startswith("{" + fields + '"data')

    def payload(self, *, is_base64: bool) -> str:
        """Returns the envelope's payload."""
        data = self._members["data_base64" if self.has_base64 else "data"]
        text = as_string(data)
        return text if text is not None and (is_base64 or self._quotes(text)) else data

    def _quotes(self, payload: str) -> bool:
        """Whether the relay would have put this payload into a JSON string."""
        if "datacontenttype" not in self.fields:
            return not is_json(payload)
        subtype = self.fields["datacontenttype"].partition(";")[0].strip().partition("/")[2].lower()
        return subtype != "json" and not subtype.endswith("+json")
