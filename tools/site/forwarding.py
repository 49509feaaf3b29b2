"""Writes the forwarding pages. Programs, SQL and alarms print short names, such as docs/settings.md.

If today's code or a release prints such a name for a page in a folder, it gets a page in docs/, with a link for each printed anchor.
"""

import os
import re
import subprocess
from collections import defaultdict
from pathlib import Path

from manual import DOCS, FORWARDS, ROOT, page_named

SHIPPED = ["shared", "functions", "clients", "sql", "infra", "examples"]
NOT_SHIPPED = ["*.md", "*/test/*", "*/tests/*", "infra/check", "infra/cost", "infra/e2e"]
NAME = re.compile(r"(?<![\w/])docs/([\w/-]+\.md)(?:#([\w-]+))?")
COMMENT = re.compile(r'\s*(//|# |-- |/?\*|""")')
ONLY_IN_UNIT_TESTS = {"outcomes.md"}  # Of the first release.
# Printed anchors whose sections are on another page today.
MOVED = {
    "consumers.md": {"when-the-bus-gives-up": "sending/event-buses.md#when-the-bus-gives-up"},
    "deploy.md": {"large-messages": "sending/large-messages.md"},
}


def printed_names() -> dict[str, set[str]]:
    """Each printed path below docs/, with its anchors."""
    names: dict[str, set[str]] = defaultdict(set)
    paths = SHIPPED + [f":!{path}" for path in NOT_SHIPPED]
    for version in ["--untracked", *os.environ["RELEASES"].split()]:
        found = subprocess.check_output(["git", "grep", "-I", "--null", "-e", "docs/", version, "--", *paths], cwd=ROOT, text=True)
        for match in found.splitlines():
            file, *_, line = match.split("\0")
            if is_printed(file, line):
                for name, anchor in NAME.findall(line):
                    names[name] |= {anchor} - {""}
    return {name: anchors for name, anchors in names.items() if name not in ONLY_IN_UNIT_TESTS}


def is_printed(file: str, line: str) -> bool:
    is_help = "/args" in file and line.lstrip().startswith("///")
    return is_help or not (COMMENT.match(line) or file.endswith("Cargo.toml"))


def wanted_pages(names: dict[str, set[str]]) -> dict[Path, str]:
    return {DOCS / name: text(name, anchors) for name, anchors in names.items() if "/" not in name and page_named(name).parent != DOCS}


def text(name: str, anchors: set[str]) -> str:
    target = page_named(name).relative_to(DOCS)
    sections = {anchor: f"{target}#{anchor}" for anchor in sorted(anchors)} | MOVED.get(name, {})
    blocks = [
        FORWARDS,
        f"This page is at [{target}]({target}).",
        *(f"## {anchor}\n\nSee [{section}]({section})." for anchor, section in sections.items()),
    ]
    return "\n\n".join(blocks) + "\n"


if __name__ == "__main__":
    for path, content in wanted_pages(printed_names()).items():
        path.write_text(content, "utf-8")
