"""Reads the template, and points it at the functions' code."""

import json
import re
from functools import cache
from pathlib import Path

from .common import HERE, Error, Json, read_text, split

FUNCTIONS = ("relay", "purge", "admin")
CODE = re.compile(rf"CodeUri: \S*?({'|'.join(FUNCTIONS)})(?P<zip>-(?:arm64|x86_64)\.zip)?['\"/]*(?!\S)")


def template_defaults(template: str) -> dict[str, str]:
    """Maps every parameter to its default. It relies on the template's indentation, because Python has no YAML parser."""
    section = re.split(r"\n\w", template.partition("\nParameters:")[2])[0]
    pairs = re.findall(r"^  (\w+):\n(?:(?:    .*\n)*?    Default: (.*))?", section, re.MULTILINE)
    return {name: default.strip('"') for name, default in pairs}


@cache
def expanded() -> Json:
    """The template as plain CloudFormation. A clone has it in the CDK's folder."""
    in_clone = HERE / "cdk/template.json"
    return json.loads(read_text(in_clone if in_clone.exists() else HERE / "template.json"))


def migration_parameters() -> set[str]:
    """The migration runs when one of these changes."""
    named = re.findall(r"\w+", json.dumps(expanded()["Resources"]["Migration"]))
    return {"MigrateInDeploy", *named} & expanded()["Parameters"].keys()


def value_problem(name: str, value: str) -> str | None:
    """Says what CloudFormation would require of this value."""
    rules = expanded()["Parameters"].get(name, {})
    # A parameter without a default is left to the look-ups.
    if not value and "Default" not in rules:
        return None
    allowed = [str(item) for item in rules.get("AllowedValues", [])]
    if allowed and value not in allowed:
        return f"one of {', '.join(allowed)}"
    if rules.get("Type") == "Number":
        lowest, highest = rules.get("MinValue", 0), rules.get("MaxValue")
        if not re.fullmatch("[0-9]+", value) or int(value) < lowest or (highest and int(value) > highest):
            return f"a number from {lowest} to {highest}" if highest else f"a number of at least {lowest}"
    if rules.get("Type") == "String" and not re.fullmatch(rules.get("AllowedPattern", "(?s).*"), value):
        return f"a value that matches {rules['AllowedPattern']}\n{name}: {rules['Description']}"
    if len(value) > rules.get("MaxLength", len(value)):
        return f"at most {rules['MaxLength']} characters long"
    if not value and rules.get("MinLength"):
        return "a text that is not empty"
    if (name.endswith("Arns") or name == "Layers") and not all(item.startswith("arn:") or item == "*" for item in split(value)):
        return "a list of ARNs with commas"
    return None


def has_archive(values: dict[str, str]) -> bool:
    """The template's condition HasArchive."""
    return values["ArchiveLocation"] not in ("", "off")


def is_release(template: str) -> bool:
    return any(line["zip"] for line in CODE.finditer(template))


def find_zips(folder: Path, architecture: str) -> dict[str, Path]:
    zips = {name: folder / f"{name}-{architecture}.zip" for name in FUNCTIONS}
    for path in zips.values():
        if not path.is_file():
            raise Error(f"{path} is missing. Set Architecture (arm64 or x86_64) to match your zips")
    return zips


def with_code(template: str, places: dict[str, str]) -> str:
    return CODE.sub(lambda line: f"CodeUri: {json.dumps(places[line[1]], ensure_ascii=False)}", template)
