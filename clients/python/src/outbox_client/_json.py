"""Turns objects into JSON."""

import dataclasses
import json
import sys
from collections.abc import Mapping
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from ._errors import MessageRefused


def _plain(value: Any) -> object:
    if isinstance(value, UUID | Decimal) or _is_lazy_text(value):
        return str(value)
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, timedelta):
        return _iso_duration(value)
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, Mapping):
        return dict(value)
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if hasattr(value, "model_dump"):  # Pydantic
        return value.model_dump(mode="json")
    raise TypeError(f"it contains a {type(value).__name__}")


def _is_lazy_text(value: object) -> bool:
    """Recognises the result of Django's `gettext_lazy` and the like, without importing Django."""
    functional = sys.modules.get("django.utils.functional")
    return functional is not None and isinstance(value, functional.Promise)


def _iso_duration(duration: timedelta) -> str:
    """Returns ISO 8601 in the form that Django's encoder writes, such as P1DT02H03M04S."""
    length = abs(duration)
    sign = "" if length == duration else "-"
    fraction = f".{length.microseconds:06}" if length.microseconds else ""
    return f"{sign}P{length.days}DT{length.seconds // 3600:02}H{length.seconds // 60 % 60:02}M{length.seconds % 60:02}{fraction}S"


_encoder = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_plain)


def to_json(value: object, field: str) -> str:
    try:
        text = _encoder.encode(value)
    except (TypeError, ValueError, RecursionError) as error:
        raise MessageRefused(f"{field} can't become JSON: {error}", field) from None
    # SQS carries these two characters only as escapes.
    return text.replace("\ufffe", "\\ufffe").replace("\uffff", "\\uffff")
