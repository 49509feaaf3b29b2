"""Makes the row that the outbox would hold for a message, without a database. It doesn't check the limits."""

import json
import re
from base64 import b64decode
from itertools import count
from typing import Any
from uuid import uuid4

from .._json import to_json
from .._message import Message, Options, arguments_of
from ._matching import EnqueuedMessage, read_row

# The rules of SQL's outbox.encode_bytes
_TEXT_TYPE = re.compile(r"^text/|[/+](json|xml) *(;|$)", re.IGNORECASE)
_NOT_CARRIED = re.compile(r"^\\x|[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]")

_ids = count(1)


def as_enqueued(message: Message) -> EnqueuedMessage:
    defaults = dict.fromkeys(Options.__optional_keys__) | {"message_id": str(uuid4()), "headers": {}, "content_type": "application/json"}
    row: dict[str, Any] = defaults | arguments_of(message, {}) | {"id": next(_ids), "available_at": None}
    row["headers"] = json.loads(to_json(row["headers"], "headers"))

    if (encoded := row.pop("payload_base64", None)) is not None:
        row["payload"] = _as_text(b64decode(encoded), message.content_type)
        if row["payload"] is None:
            row["payload"], row["content_type"] = encoded, message.content_type or "application/octet-stream"
            row["headers"]["content_transfer_encoding"] = "base64"
    return read_row(row)


def _as_text(payload: bytes, content_type: str | None) -> str | None:
    try:
        text = payload.decode()
        if content_type is None:
            json.loads(text)
    except ValueError:
        return None
    return text if (content_type is None or _TEXT_TYPE.search(content_type)) and not _NOT_CARRIED.search(text) else None
