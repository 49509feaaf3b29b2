"""Turns the files in `sql` into statements for a driver.

A file writes a parameter as `{name}`, and every parameter is text. A line is left out if its parameter has no argument.
"""

import re
from functools import cache, lru_cache
from importlib.resources import files
from typing import Literal

from ._schema import render

# How a driver writes a parameter: %(name)s, :name or $1.
Style = Literal["percent", "colon", "dollar"]

_PARAMETER = re.compile(r"\{(\w+)\}")


@lru_cache(maxsize=1024)  # Bounded, because each tenant may have a schema.
def statement(name: str, parameters: tuple[str, ...], schema: str, style: Style) -> str:
    return render(_with_placeholders(name, parameters, style), _escaped(schema, style))


@lru_cache(maxsize=1024)
def guarded_statement(name: str, parameters: tuple[str, ...], schema: str, style: Style) -> str:
    return _with_placeholders("guarded", parameters, style).replace("<call>", statement(name, parameters, schema, style))


@cache
def _with_placeholders(name: str, parameters: tuple[str, ...], style: Style) -> str:
    lines = (files("outbox_client") / "sql" / f"{name}.sql").read_text("utf-8").splitlines()
    kept = [line.strip() for line in lines if not line.startswith("--") and set(_PARAMETER.findall(line)) <= set(parameters)]
    return _PARAMETER.sub(lambda found: _placeholder(found[1], parameters, style), " ".join(kept))


def _placeholder(name: str, parameters: tuple[str, ...], style: Style) -> str:
    placeholders = {"percent": f"%({name})s", "colon": f":{name}", "dollar": f"${parameters.index(name) + 1}"}
    return f"CAST({placeholders[style]} AS text)"


def _escaped(schema: str, style: Style) -> str:
    """Keeps the driver from finding a parameter in the schema's name."""
    if style == "percent":
        return schema.replace("%", "%%")
    if style == "colon":
        return re.sub(r"(?<![:\w]):(?=\w)", r"\\:", schema)
    return schema
