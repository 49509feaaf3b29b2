"""Follows destination_rules.json, so that a deploy refuses what the relay would. infra/destinations.yaml explains the rules' keys."""

import json
import re
from collections import Counter
from pathlib import Path

from .common import Error, Json, check_names

RULES: Json = json.loads(Path(__file__).with_suffix(".json").read_bytes())
OPTIONS: dict[str, Json] = {option["name"]: option for option in RULES["options"]}
# In a target or an option, this stands for each source's name.
SOURCE = "{source}"
TYPES = {
    "string": (str, "a text in double quotes"),
    "number": (int, "a whole number, without quotes"),
    "bool": (bool, "true or false, without quotes"),
    "list": (list, "a list of texts"),
}


def check_destination(name: str, destination: Json) -> None:
    """No message shows a value, which may be a secret gone astray."""
    check_names(destination, list(OPTIONS), f"destination {name!r} accepts only {', '.join(OPTIONS)}, not")
    if problem := type_problem(destination) or rule_problem(name, destination):
        raise Error(f"destination {name!r}: {problem}")


def type_problem(destination: Json) -> str | None:
    for name, value in ({"target": None} | destination).items():
        option = OPTIONS[name]
        if value is None and name != "target" and "default" not in option:
            continue
        wanted, words = TYPES[option["type"]]
        if type(value) is not wanted or (isinstance(value, list) and not all(isinstance(item, str) for item in value)):
            return f"{name} must be {words}; for example: {option['example']}"
    return None


def rule_problem(name: str, destination: Json) -> str | None:
    target = destination["target"].strip()
    facts = {option: OPTIONS[option].get("default") for option in OPTIONS} | destination | {"name": name, "target": target}
    facts |= {fact: matches(pattern, target) for fact, pattern in RULES["targets"].items()}
    for rule in RULES["rules"]:
        applies = facts[rule["option"]] is not None and all(facts[fact] == wanted for fact, wanted in rule["when"].items())
        if applies and not accepts(rule, facts):
            if "problem" in rule:
                return f"{rule['option']} is refused, because the target is {rule['problem']}; allowed: {rule['allowed']}"
            return f"{rule['option']} must be {rule['allowed']}"
    return None


def accepts(rule: Json, facts: Json) -> bool:
    value = facts[rule["option"]]
    has_pattern = "matches" in rule or "except" in rule
    if has_pattern and not all(accepts_text(rule, text) for text in (value if isinstance(value, list) else [value])):
        return False
    if "max" not in rule:
        return has_pattern
    number = seconds(value, rule["units"]) if "units" in rule else value
    highest = facts[rule["max"]] if isinstance(rule["max"], str) else rule["max"]
    return number is not None and (highest is None or rule["min"] <= number <= highest)


def accepts_text(rule: Json, text: str) -> bool:
    if not rule.get("as_written"):
        text = text.replace(SOURCE, "source")
    return matches(rule.get("matches", ".*"), text) and not ("except" in rule and matches(rule["except"], text))


def matches(pattern: str, text: str) -> bool:
    return bool(re.fullmatch(pattern, text, re.DOTALL))


def seconds(duration: str, units: dict[str, int]) -> int | None:
    """None unless each part has a known unit and is whole seconds."""
    total = 0
    for number, unit in re.findall(r"([0-9.]+) *([a-z]+)", duration):
        if unit not in units:
            return None
        # Thousandths times milliseconds, so that the arithmetic is exact.
        whole, rest = divmod(round(float(number) * 1000) * units[unit], 1_000_000)
        if rest:
            return None
        total += whole
    return total


def check_repeats(destinations: str) -> None:
    """The relay refuses two equal keys, of which Python would keep the last."""

    def check(pairs: list[tuple[str, object]]) -> None:
        for key, count in Counter(key for key, _ in pairs).items():
            if count > 1:
                raise Error(f"Destinations has {key!r} twice in one object. Remove one")

    json.loads(destinations, object_pairs_hook=check)
