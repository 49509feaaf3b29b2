"""Which release a template or a program is of."""

import math
import re
from dataclasses import dataclass

VERSION = r"(\d+)\.(\d+)\.(\d+)(?:-rc\.(\d+))?"


@dataclass(frozen=True, order=True)
class Release:
    # Empty if the template or the program names no release.
    numbers: tuple[int, ...]
    # The N of -rc.N. A release comes after all its candidates.
    candidate: float = math.inf

    @property
    def version(self) -> str:
        return ".".join(map(str, self.numbers)) + ("" if self.candidate == math.inf else f"-rc.{self.candidate}")

    def __str__(self) -> str:
        return f"release {self.version}" if self.numbers else "an unknown release"


def of_template(template: str) -> Release:
    """Reads the resource Migration, in YAML or JSON."""
    return find(rf"release {VERSION}\S*, schema \d", template)


def of_version_line(line: str) -> Release:
    return find(rf"^outbox {VERSION}", line)


def find(pattern: str, text: str) -> Release:
    if not (found := re.search(pattern, text)):
        return Release(())
    *numbers, candidate = found.groups()
    return Release(tuple(map(int, numbers)), int(candidate) if candidate else math.inf)
