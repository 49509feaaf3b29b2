"""The inbox's log lines. They never have the text of a foreign error, because that may quote the payload."""

import json
import traceback
from collections.abc import Mapping
from typing import Any

from .._errors import OutboxError, UnreadableMessage, database_error_in, sqlstate_of
from .._transport import as_mapping, is_detail
from .._wake import log
from .deadline import OutOfTime

_MOST_FRAMES = 10


def write(level: int, event: str, fields: Mapping[str, object]) -> None:
    """The fields are in the text for plain formatters, and on the log record for JSON formatters."""
    if log.isEnabledFor(level):
        known = {name: value for name, value in fields.items() if value is not None}
        log.log(level, "%s %s", event, json.dumps(known, ensure_ascii=False, default=str), extra=known)


def of_error(error: BaseException) -> dict[str, object]:
    kind, from_database = type(error).__name__, database_error_in(error)
    if isinstance(error, OutboxError) and type(error).__module__.startswith("outbox_client."):
        code = error.code if isinstance(error, UnreadableMessage) else "out_of_time" if isinstance(error, OutOfTime) else kind
        text = str(error)
    elif code := sqlstate_of(error):
        details = getattr(from_database, "diag", from_database)
        names = [f"{what} {name}" for what in ("constraint", "table", "column") if (name := getattr(details, f"{what}_name", None))]
        text = ", ".join([type(from_database).__name__, *names])
    else:
        code, text = kind, "text hidden, as it may quote the payload; on_error gets the whole error"
    return {"error.type": code, "error": text, "stack": _stack(error) or _stack(error.__cause__) or None}


def of_record(record: object) -> dict[str, object]:
    given: Any = as_mapping(record)
    if not isinstance(given, Mapping) or is_detail(given):  # A detail's keys are the payload's.
        return {}
    attributes = given.get("attributes") or given.get("Attributes")
    return {
        "messaging.message.id": given.get("id") if "detail-type" in given else given.get("messageId") or given.get("MessageId"),
        "queue": given.get("eventSourceARN"),
        "receive_count": attributes.get("ApproximateReceiveCount") if isinstance(attributes, Mapping) else None,
    }


def _stack(error: BaseException | None) -> list[str]:
    """The error's own traceback, from the handler inwards."""
    frames = [
        f"{frame.f_code.co_filename}:{line} in {frame.f_code.co_name}"
        for frame, line in traceback.walk_tb(error.__traceback__ if error else None)
        if frame.f_globals.get("__name__", "").partition(".")[0] not in ("outbox_client", "contextlib")
    ]
    return frames if len(frames) <= _MOST_FRAMES else [*frames[: _MOST_FRAMES - 2], "...", frames[-1]]
