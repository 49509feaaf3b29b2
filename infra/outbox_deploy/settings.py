"""Asks the program outbox whether the functions would start with the settings that the template gives them."""

import json
import re
import tempfile
from pathlib import Path

from . import outbox
from .environment import environment, variables
from .template import FUNCTIONS

FILE = "OUTBOX_DESTINATIONS_FILE"


def problems(program: str, values: dict[str, str], stack: str, region: str, file: bytes | None = None) -> list[tuple[str, str]]:
    """Returns causes and their cures. `file` is the content of DestinationsFile, if known. Dynamic references are left out."""
    found = {}
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder, "destinations.json")
        copy.write_bytes(file or b"")
        for function in FUNCTIONS:
            settings = {name: value for name, value in environment(function, values, stack, region).items() if "{{resolve:" not in value}
            if settings.pop(FILE, "") and file is not None:
                settings[FILE] = str(copy)
            for problem in wrong_values(program, settings | {"AWS_REGION": region}):
                problem = problem.replace(str(copy), values["DestinationsFile"])
                cause = f"The {function} function would refuse to start. {problem}"
                found.setdefault(problem, (cause, f"Correct {parameters_behind(function, problem, values)}"))
    return list(found.values())


def wrong_values(program: str, settings: dict[str, str]) -> list[str]:
    """Leaves out missing values. The template's rules report those, and SAM may keep one from the stack."""
    report = outbox.ask(program, settings, "settings", "--for-deploy")
    return [problem for problem in report["problems"] if problem not in report["missing"]]


def parameters_behind(function: str, problem: str, values: dict[str, str]) -> str:
    nodes = [variables(function).get(name) for name in re.findall(r"OUTBOX_\w+", problem)]
    names = re.findall(r'"Ref": "(\w+)"', json.dumps(nodes))
    return " or ".join(dict.fromkeys(name for name in names if name in values)) or "the parameters"
