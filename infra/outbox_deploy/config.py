"""Reads samconfig.toml and parameters in SAM's syntax."""

import difflib
import json
import re
import shutil
import tomllib
from pathlib import Path
from typing import Any

from .common import HERE, Error

PLACEHOLDER = "CHANGE-ME"

# One NAME=VALUE in SAM's syntax, which `sam deploy --guided` also writes.
OVERRIDE = re.compile(r"""(?:ParameterKey=)?(\w+)(?:,ParameterValue)?=("(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|(?:\\.|[^\s"\\])*)(?:\s+|$)""")
# JSON, or a text without a second NAME= and without quotes of SAM's.
ONE_VALUE = re.compile(r"""(?:ParameterKey=)?(\w+)(?:,ParameterValue)?=(\{.*\}|\[.*\]|(?!["']|.*\s[A-Z]\w*=).*)""", re.DOTALL)


def default_path() -> Path:
    path = HERE / "samconfig.toml"
    # SAM would prefer a new TOML file to this one.
    if not path.exists() and (other := next(HERE.glob("samconfig.y*ml"), None)):
        raise Error(f"this script reads only TOML. Convert {other} to samconfig.toml, or run sam yourself")
    return path


def default_config() -> Path:
    path = default_path()
    if path.exists():
        return path
    shutil.copyfile(HERE / "samconfig.example.toml", path)
    raise Error(f"created {path}. Replace each {PLACEHOLDER} in it, then run this command again. For RDS, --database looks the values up")


def deploy_settings(config: str, path: Path, environment: str, may_be_empty: bool = False) -> dict[str, Any]:
    try:
        tables = tomllib.loads(config)
    except tomllib.TOMLDecodeError as error:
        raise Error(f"{path} is not valid TOML: {error}") from None
    for name in tables.keys() - {environment}:
        if name in ("global", "deploy", "parameters", "parameter_overrides"):
            raise misplaced(name, environment)
    commands = tables.get(environment, {})
    check_places(commands, environment)
    shared, own = (commands.get(command, {}).get("parameters", {}) for command in ("global", "deploy"))
    settings = dict(shared | own)
    if not settings and not may_be_empty:
        raise Error(f"{path} has no [{environment}.deploy.parameters]. See samconfig.example.toml, or pass --config-env")
    used = read_overrides(settings.get("parameter_overrides", []))
    if hidden := [name for name in read_overrides(shared.get("parameter_overrides", [])) if name not in used]:
        raise misplaced(f"{environment}.global.parameters.parameter_overrides.{hidden[0]}", environment)
    return settings


def check_places(table: object, environment: str, *place: str) -> None:
    """SAM silently ignores template parameters in the wrong table. Its own options are all in lower case."""
    where = ".".join([environment, *place])
    if not isinstance(table, dict):
        raise Error(f"{where} must be a table, written as [{where}]")
    for name, value in table.items():
        if place[1:] == ("parameters",) and name in ("parameter_overrides", "tags"):
            continue
        if name[:1].isupper() or resembles(name, "parameter_overrides"):
            raise misplaced(f"{where}.{name}", environment)
        if not place and name not in ("global", "deploy"):
            # Tables for SAM's other commands are fine.
            if resembles(name, "global", "deploy", "parameters"):
                raise misplaced(f"{where}.{name}", environment)
        elif isinstance(value, dict) or not place or name == "parameters":
            check_places(value, environment, *place, name)


def resembles(name: str, *names: str) -> bool:
    return bool(difflib.get_close_matches(name, names, cutoff=0.8))


def misplaced(name: str, environment: str) -> Error:
    return Error(f"{name} would be ignored. Put template parameters under [{environment}.deploy.parameters.parameter_overrides]")


def read_overrides(given: object) -> dict[str, str]:
    """Reads a table, a string of NAME=VALUE pairs, or a list of those. The last value of a name wins."""
    if isinstance(given, dict):
        return {str(name): as_text(value) for name, value in given.items()}
    if isinstance(given, list):
        return {name: value for item in given for name, value in read_overrides(item).items()}
    parameters = {}
    rest = str(given).strip()
    while rest:
        if not (pair := OVERRIDE.match(rest)):
            raise Error(
                "parameter overrides must be NAME=VALUE pairs or a table. A value with spaces or JSON needs its own single quotes "
                "inside the outer quotes, as in \"Schedule='rate(5 minutes)'\""
            )
        name, value = pair.groups()
        parameters[name] = re.sub(r"""\\([ "'])""", r"\1", value[1:-1] if value.startswith(("'", '"')) else value)
        rest = rest[pair.end() :]
    return parameters


def read_words(words: list[str]) -> dict[str, str]:
    """Reads --parameter-overrides. The shell has removed the quotes of NAME="a b", so a word with one name is one value."""
    parameters = {}
    for word in words:
        try:
            parameters |= read_overrides(word)
        except Error:
            if not (pair := ONE_VALUE.fullmatch(word)):
                raise
            parameters[pair[1]] = pair[2]
    return parameters


def as_text(value: object) -> str:
    if isinstance(value, list) and not any(isinstance(item, dict) for item in value):
        return ",".join(map(str, value))
    return json.dumps(value) if isinstance(value, bool | dict | list) else str(value)
