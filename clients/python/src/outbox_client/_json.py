"""Turns objects into JSON."""

import dataclasses
import json
import sys
import traceback
from collections.abc import Mapping
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from ._errors import MessageRefused, NotJson
from ._models import dump_dataclass, dump_model


def plain(value: Any) -> object:
    """Converts one level of an object that the `json` module doesn't know."""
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
    if isinstance(value, type):
        raise NotJson(f"it contains the class {value.__name__}")
    if dataclasses.is_dataclass(value):
        return dump_dataclass(value)
    if hasattr(value, "model_dump"):  # Pydantic
        return dump_model(value)
    raise NotJson(f"it contains a {type(value).__name__}")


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


_encoder = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=plain)


def to_json(value: object, field: str) -> str:
    try:
        text = _encoder.encode(value)
    except (NotJson, TypeError, ValueError, RecursionError) as error:
        if isinstance(error, TypeError | ValueError) and not _is_from_encoder(error):
            raise
        raise MessageRefused(f"{field} can't become JSON: {error}", field) from None
    # SQS carries these two characters only as escapes.
    return text.replace("\ufffe", "\\ufffe").replace("\uffff", "\\uffff")


def _is_from_encoder(error: Exception) -> bool:
    """Otherwise the application's own code raised it, such as a property."""
    *_, (frame, _line) = traceback.walk_tb(error.__traceback__)
    return frame.f_globals.get("__name__", "").partition(".")[0] in ("json", "pydantic")
