"""Splits a JSON object without rewriting its values, so that a payload inside it keeps its spaces and digits."""

import json
import re
from typing import Any, NoReturn

_STRING = r'"[^"\\]*(?:\\.[^"\\]*)*"'
_KEY = re.compile(rf"\s*([{{,])\s*({_STRING})\s*:")
_STRING_OR_BRACKET = re.compile(_STRING + r"?|[][{}]")  # The closing quote is optional, so that no text is scanned twice.
_SPACE = re.compile(r"[ \t\n\r]*")


def _refuse(constant: str) -> NoReturn:
    raise ValueError(f"{constant} is not JSON")


_decoder = json.JSONDecoder(parse_int=str, parse_constant=_refuse)  # int() refuses very long numbers.


def members(text: str) -> dict[str, str]:
    """Returns the JSON text of each member. The result is empty unless `text` is a JSON object."""
    return {name: text[span] for name, span in _spans(text).items()}


def without_member(text: str, name: str) -> str:
    """Removes a member from a JSON object that has it. The name must not contain a quote."""
    span = _spans(text)[name]
    before = text[: span.start].rsplit('"', 2)[0]  # Up to the name's opening quote
    after = text[span.stop :]
    if before.rstrip().endswith(","):
        return before.rstrip().removesuffix(",") + after
    return before + after.removeprefix(",")


def _spans(text: str) -> dict[str, slice]:
    found: dict[str, slice] = {}
    at = 0
    try:
        while (key := _KEY.match(text, at)) and key[1] == ("," if found else "{"):
            at = _after_value(text, key.end())
            found[json.loads(key[2])] = slice(key.end(), at)
    except ValueError:
        return {}
    return found if text[at:].strip() == "}" else {}


def is_json(text: str) -> bool:
    try:
        return _after_value(text, 0) == len(text)
    except ValueError:
        return False


def parse(text: str) -> Any:
    """Returns None for text that Python can't parse, such as very long numbers and deep nesting."""
    try:
        return json.loads(text)
    except ValueError, RecursionError:
        return None


def as_string(value: str) -> str | None:
    """Returns the contents of a JSON string, and None for any other value."""
    return str(json.loads(value)) if value.lstrip().startswith('"') else None


def as_text(value: str) -> str:
    """Returns the contents of a JSON string, and any other value as it is written."""
    contents = as_string(value)
    return value.strip() if contents is None else contents


def _after_value(text: str, at: int) -> int:
    try:
        _, end = _decoder.raw_decode(text, _after_space(text, at))
    except RecursionError:
        end = _after_closing_bracket(text, at)
    return _after_space(text, end)


def _after_closing_bracket(text: str, at: int) -> int:
    depth = 0
    for token in _STRING_OR_BRACKET.finditer(text, at):
        depth += {"[": 1, "{": 1, "]": -1, "}": -1}.get(token[0], 0)
        if depth == 0:
            return token.end()
    raise ValueError("a bracket is not closed")


def _after_space(text: str, at: int) -> int:
    space = _SPACE.match(text, at)
    return space.end() if space else at
