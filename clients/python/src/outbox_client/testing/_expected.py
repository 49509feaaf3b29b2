"""Turns what a test expects into a check. A value that could never match is refused, because it would satisfy `assert_not_enqueued`."""

import dataclasses
import json
import re
from collections.abc import Callable, Mapping, Set
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from .._errors import MessageRefused, NotJson
from .._json import plain, to_json
from .._message import key_text

Check = Callable[[Any], bool]

_MATCHER_LIBRARIES = ("_pytest", "dirty_equals", "hamcrest")
_SENT_AS_TEXT = (UUID, Decimal, date, time, timedelta)
_DURATION = re.compile(r"-?P(?=T?\d)(?:(\d+)Y)?(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:([\d.]+)S)?)?")


def check_for(name: str, wanted: object) -> Check:
    """Returns a check of a message's field."""
    if name == "payload" and isinstance(wanted, str | bytes | bytearray | memoryview):
        body = wanted.encode() if isinstance(wanted, str) else bytes(wanted)
        return lambda message: bool(message.body == body or wanted == message.payload)
    if name == "payload" and isinstance(wanted, re.Pattern):
        is_binary = isinstance(wanted.pattern, bytes)
        return lambda message: bool(wanted.search(message.body if is_binary else message.body.decode(errors="replace")))
    if name == "headers" and wanted is None:
        return lambda message: not message.headers
    check = _json_check(wanted) if name in ("payload", "headers", "args", "kwargs") else _column_check(name, wanted)
    if name in ("args", "kwargs"):
        return _arguments_check(name, wanted, check)
    return lambda message: check(getattr(message, name))


def _arguments_check(name: str, wanted: object, check: Check) -> Check:
    """Compares a task's arguments as if they were a payload."""
    if wanted is None or isinstance(wanted, (str, int, float, *_SENT_AS_TEXT, *((Mapping,) if name == "args" else (list, tuple)))):
        raise TypeError("a task's args are a list, and its kwargs a dict")
    return lambda message: message.args is not None and check(json.loads(to_json(getattr(message, name), name)))


def _column_check(name: str, wanted: object) -> Check:
    if wanted is None:
        return lambda actual: actual is None
    if not isinstance(wanted, (str, int, float, Enum, list, tuple, dict, *_SENT_AS_TEXT)):
        return _column_matcher_check(name, wanted)
    value: object = wanted
    try:
        if name == "message_id":
            value = UUID(key_text(wanted, name))
        elif name != "available_at":
            value = key_text(wanted, name)
        elif not isinstance(wanted, datetime) or wanted.utcoffset() is None:
            raise TypeError("available_at must be a datetime with a time zone")
    except MessageRefused, ValueError:
        raise TypeError(f"no message can have {wanted!r} as its {name}") from None
    return lambda actual: bool(value == actual)


def _column_matcher_check(name: str, matcher: object) -> Check:
    """`enqueue` takes ids and keys in several types. A matcher for another type than the stored one is refused."""
    matches = _matcher_check(matcher, sees_json=name not in ("message_id", "available_at"))

    def check(actual: object) -> bool:
        if matches(actual):
            return True
        is_number = isinstance(actual, str) and actual.isdecimal()
        # A negation such as is_not("7") matches the other type too, but it also matches None.
        if (
            _is_from_library(matcher)
            and (is_number or isinstance(actual, UUID))
            and not matches(None)
            and matches(int(str(actual)) if is_number else str(actual))
        ):
            raise TypeError(f"{name} is a {type(actual).__name__}, but this matcher expects another type")
        return False

    return check


def _json_check(wanted: object, *, is_exact: bool = False) -> Check:
    """A dict may have more keys than the test names. Other objects are compared as they would be enqueued."""
    if isinstance(wanted, Mapping):
        members = {_key(key): _json_check(value, is_exact=is_exact) for key, value in wanted.items()}
        return lambda actual: (
            isinstance(actual, dict)
            and (not is_exact or len(actual) == len(members))
            and all(key in actual and check(actual[key]) for key, check in members.items())
        )
    if isinstance(wanted, list | tuple):
        items = [_json_check(item, is_exact=is_exact) for item in wanted]
        return lambda actual: isinstance(actual, list) and len(actual) == len(items) and all(it(actual[n]) for n, it in enumerate(items))
    if wanted is None or isinstance(wanted, str | int | float):
        return lambda actual: bool(wanted == actual) and isinstance(wanted, bool) == isinstance(actual, bool)
    if isinstance(wanted, type) or _is_hamcrest(wanted):
        return _matcher_check(wanted)
    try:
        as_enqueued = _json_check(plain(wanted), is_exact=True)
    except NotJson as error:
        if _is_model(wanted):
            raise TypeError(f"can't compare a message with this {type(wanted).__name__}, so use a dict: {error}") from None
        return _matcher_check(wanted)
    return lambda actual: as_enqueued(actual) or bool(wanted == _parsed_like(wanted, actual))


def _key(key: object) -> str:
    if isinstance(key, (Enum, *_SENT_AS_TEXT)):
        key = plain(key)
    try:
        return str(next(iter(json.loads(to_json({key: 0}, "payload")))))
    except MessageRefused:
        raise TypeError(f"a {type(key).__name__} can't be a key in an expected dict") from None


def _parsed_like(wanted: object, actual: object) -> object:
    """One decimal, time or duration can be written in several ways."""
    with suppress(ValueError, ArithmeticError):
        if isinstance(actual, str) and isinstance(wanted, Decimal):
            return Decimal(actual)
        if isinstance(actual, str) and isinstance(wanted, datetime | time):
            return wanted.fromisoformat(actual.replace("Z", "+00:00"))
        if isinstance(actual, str) and isinstance(wanted, timedelta) and (found := _DURATION.fullmatch(actual)):
            years, days, hours, minutes, seconds = (float(part or 0) for part in found.groups())
            length = timedelta(days=365 * years + days, hours=hours, minutes=minutes, seconds=seconds)  # Pydantic's year has 365 days.
            return -length if actual.startswith("-") else length
    return actual


def _matcher_check(matcher: Any, *, sees_json: bool = True) -> Check:
    if isinstance(matcher, re.Pattern):
        return lambda actual: actual is not None and bool(matcher.search(_as_text(actual)))
    if sees_json and _is_from_library(matcher):
        _refuse_what_json_lacks(matcher, set())
    if _is_hamcrest(matcher):
        return lambda actual: bool(matcher.matches(actual))
    equals: Any = type(matcher).__eq__
    refusal = f"can't compare a message with {matcher!r}; use a value that can be enqueued, a regex, or a matcher such as mock.ANY"
    if equals is object.__eq__ or isinstance(matcher, Set) or type(matcher).__module__ == "builtins":
        raise TypeError(refusal)

    def check(actual: object) -> bool:
        answer = equals(matcher, actual)
        if answer is NotImplemented:
            samples: list[object] = ["", 0, 0.5, True, [], {}, UUID(int=0), datetime.now().astimezone()]
            if all(equals(matcher, sample) is NotImplemented for sample in samples):
                raise TypeError(refusal)  # It is an ordinary object, such as a Django model.
            answer = False
        return bool(answer)

    return check


def _as_text(value: object) -> str:
    text = plain(value) if isinstance(value, _SENT_AS_TEXT) else value
    return text if isinstance(text, str) else to_json(text, "payload")


def _refuse_what_json_lacks(part: Any, seen: set[int]) -> None:
    """A library's matcher sees parsed JSON, so a UUID or a decimal inside it would never be equal to anything."""
    if id(part) in seen or isinstance(part, str | int | float):
        return
    seen.add(id(part))
    kind = part if isinstance(part, type) else type(part)
    is_time_matcher = _is_from_library(part) and any(parent.__name__ in ("IsDatetime", "IsDate") for parent in kind.__mro__)
    if is_time_matcher and any(getattr(part, option, None) for option in ("iso_string", "format_string", "unix_number")):
        return
    if is_time_matcher or issubclass(kind, (Enum, *_SENT_AS_TEXT)) or _is_model(part):
        raise TypeError(f"a matcher sees parsed JSON, which {kind.__name__} never matches; match the text, or use the plain value")
    if _is_from_library(part) and not isinstance(part, type):
        # dirty-equals keeps the last value that it saw in `_other`.
        parts = [value for name, value in getattr(part, "__dict__", {}).items() if name != "_other"]
    elif isinstance(part, Mapping):
        parts = [*part, *part.values()]
    else:
        parts = list(part) if isinstance(part, list | tuple | Set) else []
    for inner in parts:
        _refuse_what_json_lacks(inner, seen)


def _is_from_library(value: object) -> bool:
    return type(value).__module__.partition(".")[0] in _MATCHER_LIBRARIES


def _is_hamcrest(value: object) -> bool:
    return hasattr(type(value), "matches") and hasattr(type(value), "describe_to")


def _is_model(value: object) -> bool:
    return dataclasses.is_dataclass(value) or hasattr(value, "model_dump")
