"""The inbox's log lines. They have the text of a foreign error only if that can't quote the payload."""

import json
import re
import traceback
from collections.abc import Mapping
from typing import Any

from .._errors import OutboxError, UnreadableMessage, database_error_in, sqlstate_of
from .._transport import as_mapping, is_detail
from .._wake import log
from .deadline import OutOfTime

_MOST_FRAMES = 10
_HIDDEN = "text hidden, as it may quote the payload; on_error gets a failed message's whole error"
# A driver also quotes the parts of a URL that it has split in the wrong place.
_MAY_BE_SECRET = re.compile(r"\w+://.*|password\s*=.*|[^\s\"']*@[^\s\"']*|(?<=invalid integer value ).*", re.DOTALL)
# What Postgres and the libraries say to a handler that doesn't fit its transaction. Only these words are logged.
_CAUSES = (
    "SET TRANSACTION ISOLATION LEVEL must be called before any query",
    "SET TRANSACTION ISOLATION LEVEL must not be called in a subtransaction",
    "canceling statement due to statement timeout",
    "canceling statement due to lock timeout",
    "Explicit commit() forbidden within a Transaction context",
    "Explicit rollback() forbidden within a Transaction context",
    "the connection cannot be re-entered recursively",
    "set_session cannot be used inside a transaction",
    "connection.transaction() context in progress",
    "the connection is closed",
    "connection already closed",
    "nested transaction has a different isolation level",
    "another operation is in progress",
    "A durable atomic block cannot be nested within another atomic block",
    "This is forbidden when an 'atomic' block is active",
    "You can't execute queries until the end of the 'atomic' block",
    "A transaction is already begun on this Session",
    "isolation_level may not be altered",
    "concurrent operations are not permitted",
    "Session is already flushing",
    "Scoped session is already present",
    "Working outside of application context",
    "attached to a different loop",
    "Event loop is closed",
)


def write(level: int, event: str, fields: Mapping[str, object]) -> None:
    """The fields are in the text for plain formatters, and on the log record for JSON formatters."""
    if log.isEnabledFor(level):
        known = {name: value for name, value in fields.items() if value is not None}
        log.log(level, "%s %s", event, json.dumps(known, ensure_ascii=False, default=str), extra=known)


def of_error(error: BaseException, *, may_quote_payload: bool = True) -> dict[str, object]:
    text = str(error) if _is_ours(error) else (None if may_quote_payload else _text_without_secrets(error)) or _safe_words(error)
    return {"error.type": error_type(error), "error": text, "stack": _stack(error) or _stack(error.__cause__) or None}


def error_type(error: BaseException) -> str:
    """A code, a SQLSTATE or the name of the error's class. It never quotes the payload."""
    if not _is_ours(error):
        return sqlstate_of(error) or type(error).__name__
    return error.code if isinstance(error, UnreadableMessage) else "out_of_time" if isinstance(error, OutOfTime) else type(error).__name__


def _is_ours(error: BaseException) -> bool:
    return isinstance(error, OutboxError) and type(error).__module__.startswith("outbox_client.")


def _text_without_secrets(error: BaseException) -> str:
    original = database_error_in(error) or error
    if not sqlstate_of(error) and (isinstance(original, ValueError) or type(original).__name__ == "ProgrammingError"):
        return "a setting such as the database's URL is invalid; text hidden, as it may quote the password"
    return _MAY_BE_SECRET.sub("(hidden)", _text_of(original)).strip()


def _safe_words(error: BaseException) -> str:
    text = _text_of(error)
    words = [cause for cause in _CAUSES if cause in text]
    if sqlstate_of(error):
        from_database = database_error_in(error)
        details = getattr(from_database, "diag", from_database)
        names = [f"{what} {name}" for what in ("constraint", "table", "column") if (name := getattr(details, f"{what}_name", None))]
        words = [type(from_database).__name__, *words, *names]
    return ", ".join(words) or _HIDDEN


def _text_of(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:  # The application's own `__str__` may fail.
        return ""


def of_record(record: object) -> dict[str, object]:
    given: Any = as_mapping(record)
    if not isinstance(given, Mapping) or is_detail(given):  # A detail's keys are the payload's.
        return {}
    attributes = given.get("attributes") or given.get("Attributes")
    sent = given["Sns"] if isinstance(given.get("Sns"), Mapping) else given
    return {
        "messaging.message.id": given.get("id") if "detail-type" in given else sent.get("messageId") or sent.get("MessageId"),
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
