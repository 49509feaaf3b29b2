"""Finds the addresses of pages that programs, SQL and alarms print."""

import re
import subprocess

from manual import ROOT

SHIPPED = ["shared", "functions", "clients", "sql", "infra", "examples"]
# Released migrations can't change. sql/schema has what a migrated database prints.
SKIPPED = ["*.md", "*/test/*", "*/tests/*", "sql/migrations"]
COMMENT = re.compile(r'\s*(//|# |-- |/?\*|""")')
ADDRESS = re.compile(r"(?<![\w/])docs/([\w/-]+\.md(?:#[\w-]+)?)")


def printed_addresses() -> set[str]:
    """Each path below docs/, with its anchor if it has one."""
    paths = SHIPPED + [f":!{path}" for path in SKIPPED]
    found = subprocess.check_output(["git", "grep", "-I", "--null", "-e", "docs/", "--untracked", "--", *paths], cwd=ROOT, text=True)
    matches = (match.split("\0") for match in found.splitlines())
    return {address for file, *_, line in matches if is_printed(file, line) for address in ADDRESS.findall(line)}


def is_printed(file: str, line: str) -> bool:
    is_help = "/args" in file and line.lstrip().startswith("///")
    return is_help or not (COMMENT.match(line) or file.endswith("Cargo.toml"))
