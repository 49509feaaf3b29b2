"""Evaluates the template, to check its rules and the size of the functions' settings."""

import json
from typing import Any

from .template import FUNCTIONS, expanded

MAX_BYTES = 4096


def broken_rules(values: dict[str, str]) -> list[str]:
    """Returns the template's advice for each assertion that CloudFormation would fail."""
    rules = [rule for rule in expanded()["Rules"].values() if "RuleCondition" not in rule or evaluate(rule["RuleCondition"], values)]
    return [one["AssertDescription"] for rule in rules for one in rule["Assertions"] if not evaluate(one["Assert"], values)]


def size_problem(values: dict[str, str], stack: str, region: str) -> tuple[str, str] | None:
    """Returns a cause and its cure."""
    for function in FUNCTIONS:
        # Lambda measures compact JSON, so each quote in a value counts twice.
        size = len(json.dumps(environment(function, values, stack, region), separators=(",", ":"), ensure_ascii=False).encode())
        if size > MAX_BYTES:
            cause = f"Lambda allows {MAX_BYTES:,} bytes of settings, and the {function} function would have {size:,}"
            if len(values["Sources"]) > len(values["Destinations"]):
                return cause, "Keep the sources in a table, and make Sources a short query (docs/many-outboxes/sources.md)"
            return cause, "Move Destinations into a layer, and set DestinationsFile and Layers (docs/reference/parameters.md)"
    return None


def environment(function: str, values: dict[str, str], stack: str, region: str) -> dict[str, str]:
    queues = f"https://sqs.{region}.amazonaws.com/123456789012/{values['NamePrefix'] or stack}"
    known = values | {"WakeQueue": f"{queues}-wake", "ProbeQueue": f"{queues}-probe"}
    return {name: value for name, node in variables(function).items() if (value := evaluate(node, known)) is not None}


def variables(function: str) -> dict[str, Any]:
    return expanded()["Resources"][f"{function.title()}Function"]["Properties"]["Environment"]["Variables"]


def evaluate(node: Any, known: dict[str, str]) -> Any:
    match node:
        case {"Ref": "AWS::NoValue"}:
            return None
        case {"Ref": name}:
            return known[name]
        case {"Fn::GetAtt": [_, "CreationDate"]}:
            return "2026-01-01T00:00:00.000Z"
        case {"Condition": name}:
            return evaluate(expanded()["Conditions"][name], known)
        case {"Fn::If": [name, then, otherwise]}:
            return evaluate(then if evaluate({"Condition": name}, known) else otherwise, known)
        case {"Fn::Equals": [left, right]}:
            return evaluate(left, known) == evaluate(right, known)
        case {"Fn::EachMemberEquals": [members, wanted]}:
            return all(member.strip() == wanted for member in evaluate(members, known).split(","))
        case {"Fn::Contains": [members, wanted]}:
            return evaluate(wanted, known) in members
        case {"Fn::Not": [condition]}:
            return not evaluate(condition, known)
        case {"Fn::And": conditions}:
            return all(evaluate(condition, known) for condition in conditions)
        case {"Fn::Or": conditions}:
            return any(evaluate(condition, known) for condition in conditions)
        case {"Fn::Join": [separator, {"Ref": name}]}:
            return known[name].replace(",", separator)
        case {"Fn::FindInMap": [name, row, column]}:
            return str(expanded()["Mappings"][name].get(evaluate(row, known), {}).get(column, ""))
        case str() | int():
            return str(node)
    raise ValueError(f"can't evaluate {node}")
