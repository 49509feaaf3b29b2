"""Turns the files in `sql` into statements for a driver.

A file writes a parameter as `{name}`, and every parameter is text. A line is left out if its parameter has no argument.
"""

import re
from functools import cache, lru_cache
from importlib.resources import files
from typing import Any, Literal

from ._schema import render

# How a driver writes a parameter: %s, :name or $1. Libraries that wrap Django's queries, such as pgtrigger, break on %(name)s.
Style = Literal["percent", "colon", "dollar"]

_PARAMETER = re.compile(r"\{(\w+)\}")


def statement(name: str, arguments: dict[str, Any], schema: str, style: Style, *, is_guarded: bool = False) -> tuple[str, Any]:
    """Returns the text and its values, as the driver takes them."""
    sql, order = _statement(name, tuple(arguments), schema, style, is_guarded)
    return sql, arguments if style == "colon" else [arguments[parameter] for parameter in order]


def plain_sql(name: str) -> str:
    """The text of a statement without parameters or schema."""
    return statement(name, {}, "", "dollar")[0]


@lru_cache(maxsize=1024)  # Bounded, because each tenant may have a schema.
def _statement(name: str, parameters: tuple[str, ...], schema: str, style: Style, is_guarded: bool) -> tuple[str, list[str]]:
    template = _template(name, parameters)
    if is_guarded:
        template = _template("guarded", parameters).replace("<call>", template)
    order: list[str] = []

    def placeholder(found: re.Match[str]) -> str:
        order.append(found[1])
        placeholders = {"percent": "%s", "colon": f":{found[1]}", "dollar": f"${len(order)}"}
        return f"CAST({placeholders[style]} AS text)"

    return render(_PARAMETER.sub(placeholder, template), _escaped(schema, style)), order


@cache
def _template(name: str, parameters: tuple[str, ...]) -> str:
    lines = (files("outbox_client") / "sql" / f"{name}.sql").read_text("utf-8").splitlines()
    return " ".join(line.strip() for line in lines if not line.startswith("--") and set(_PARAMETER.findall(line)) <= set(parameters))


def _escaped(schema: str, style: Style) -> str:
    """Keeps the driver from finding a parameter in the schema's name."""
    if style == "percent":
        return schema.replace("%", "%%")
    if style == "colon":
        return re.sub(r"(?<![:\w]):(?=\w)", r"\\:", schema)
    return schema
