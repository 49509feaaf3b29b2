"""Splits a JSON object without rewriting its values, so that a payload inside it keeps its spaces and digits."""

import json
import re
from typing import Any

_KEY = re.compile(r'\s*[{,]\s*("(?:[^"\\]|\\.)*")\s*:')
_SPACE = re.compile(r"\s*")
_decoder = json.JSONDecoder(parse_int=str)  # int() refuses very long numbers.


def members(text: str) -> dict[str, str]:
    """Returns the JSON text of each member. The result is empty unless `text` is a JSON object."""
    found = {}
    at = 0
    try:
        while key := _KEY.match(text, at):
            _, end = _decoder.raw_decode(text, _after_space(text, key.end()))
            at = _after_space(text, end)
            found[json.loads(key[1])] = text[key.end() : at]
    except (ValueError, RecursionError):
        return {}
    return found if text[at:].strip() == "}" else {}


def parse(text: str) -> Any:
    """Returns None for text that Python can't parse, such as very long numbers and deep nesting."""
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        return None


def as_text(value: str) -> str:
    """Returns the contents of a JSON string, and any other value as it is written."""
    value = value.strip()
    return str(json.loads(value)) if value.startswith('"') else value


def _after_space(text: str, at: int) -> int:
    space = _SPACE.match(text, at)
    return space.end() if space else at
