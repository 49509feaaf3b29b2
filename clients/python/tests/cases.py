"""Reads clients/cases.json, whose format clients/README.md explains."""

import json
from datetime import datetime
from typing import Any
from uuid import UUID

import pytest

from .servers import CHECKOUT


def _value(it: dict[str, Any]) -> Any:
    match it:
        case {"$bytes": hex_digits}:
            return bytes.fromhex(hex_digits) * it.get("times", 1)
        case {"$repeat": text, "times": times}:
            return text * times
        case {"$json": value}:
            return value
        case {"$uuid": text}:
            return UUID(text)
        case {"$bigint": digits}:
            return int(digits)
        case {"$time": text}:
            return datetime.fromisoformat(text)
    return it


CASES = json.loads((CHECKOUT / "clients/cases.json").read_text("utf-8"), object_hook=_value)


def each_case(kind: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("case", CASES[kind], ids=lambda case: case.get("name"))
