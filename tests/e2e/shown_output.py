"""Compares the deploy's plan and the report of verify, which the manual shows shortened, with what the commands print."""

import platform
import re

from release_page import CHECKOUT
from steps import expect

# What differs from run to run.
VARYING = [
    r"\b(subnet|sg|vpc)-[0-9a-f]+",
    r"(localhost:|port |postgres )[\d.]+",
    r"AlarmTopic-\w+",
    r"\d+ checks",
    r"in \d+ ms",
    r"ended .* ago",
]
if platform.machine() != "x86_64":
    VARYING.append(r" *\$[\d.]+")  # The manual's plan has the prices of x86-64.


def check_shown(page: str, printed: str) -> None:
    """Each line of the page's first block of text must have been printed. A line of three dots stands for those left out."""
    shown = re.findall(r"(?s)```text\n(.*?)```", (CHECKOUT / "docs" / page).read_text())[0]
    real = {comparable(line) for line in printed.splitlines()}
    missing = [line for line in shown.splitlines() if line.strip() not in ("", "...") and comparable(line) not in real]
    expect(not missing, "\n".join([f"docs/{page} shows lines that were not printed:", *missing, "The output was:", printed]))


def comparable(line: str) -> str:
    for pattern in VARYING:
        line = re.sub(pattern, "~", line)
    return line
