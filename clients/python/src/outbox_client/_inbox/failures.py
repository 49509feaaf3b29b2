"""What the log and the table of failures say about a message. Both work without its body, which may be unreadable."""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Self
from uuid import UUID

from .._calls import Call
from .._consumer import ReceivedMessage, contents_without_body, message_id_in
from .._source import inbox_id
from . import logs

_UNSTORABLE = re.compile("[\0\ud800-\udfff]")


def n_deliveries(record: object) -> int | None:
    """Only a queue counts them."""
    count = str(logs.of_record(record).get("receive_count"))
    return int(count) if re.fullmatch("[0-9]{1,9}", count) else None


@dataclass(frozen=True)
class Subject:
    """A record, and as much of its message as can be read."""

    record: object
    message_id: UUID | None
    attributes: Mapping[str, str]

    @classmethod
    def of(cls, record: object, message: ReceivedMessage | None = None) -> Self:
        if isinstance(known := message or record, ReceivedMessage):
            return cls(record, known.message_id, known.attributes)
        message_id, attributes = None, {}
        with suppress(Exception):
            contents = contents_without_body(record)
            attributes = contents.attributes
            message_id = message_id_in(contents)
        return cls(record, message_id, attributes)

    def log_fields(self) -> dict[str, object]:
        own = {"outbox.message.id": self.message_id and str(self.message_id), "message_type": self.attributes.get("message_type")}
        return {name: _storable(value) for name, value in own.items()} | logs.of_record(self.record)

    def note_failure(self, consumer: str, error_type: str | None, *, is_ignored: bool) -> Call[bool] | None:
        """Returns None if the record has no id at all."""
        if not (id := self.message_id or self._transports_id()):
            return None
        source = self.attributes.get("outbox_source") if self.message_id else None
        values = {
            "consumer": consumer,
            "inbox_id": inbox_id(source, id),
            "message_id": id,
            "source": source,
            "message_type": self.attributes.get("message_type"),
            "error_type": error_type,
            "n_deliveries": n_deliveries(self.record),
            "is_ignored": is_ignored,
            "transport_id": self._transports_id(),
        }
        arguments = {name: _storable(value) for name, value in values.items()}
        return Call("note_failure", arguments, lambda text: text == "true", "true|false", role="outbox_consumer")

    def _transports_id(self) -> UUID | None:
        """A message without a message_id blocks its FIFO group too. It is given up by the id from SQS."""
        with suppress(ValueError):
            return UUID(str(logs.of_record(self.record).get("messaging.message.id")))
        return None


def _storable(value: object) -> str | None:
    return None if value is None else _UNSTORABLE.sub("?", str(value))
