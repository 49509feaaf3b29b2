"""Which release a template or a program is of."""

import re
from dataclasses import dataclass


@dataclass(frozen=True, order=True)
class Release:
    # Empty if unknown. Templates name their release since 0.4.0.
    numbers: tuple[int, ...]

    def __str__(self) -> str:
        return f"release {'.'.join(map(str, self.numbers))}" if self.numbers else "a release before 0.4.0"


def of_template(template: str) -> Release:
    """Reads the resource Migration, in YAML or JSON."""
    return find(r"release (\d+)\.(\d+)\.(\d+)\S*, schema \d", template)


def of_version_line(line: str) -> Release:
    return find(r"^outbox (\d+)\.(\d+)\.(\d+)", line)


def find(pattern: str, text: str) -> Release:
    found = re.search(pattern, text)
    return Release(tuple(map(int, found.groups())) if found else ())
