"""Finds the addresses of pages that programs, SQL and alarms print, today and in each release."""

import os
import re
import subprocess

from manual import ROOT

SHIPPED = ["shared", "functions", "clients", "sql", "infra", "examples"]
NOT_SHIPPED = ["*.md", "*/test/*", "*/tests/*"]
COMMENT = re.compile(r'\s*(//|# |-- |/?\*|""")')
ONLY_IN_UNIT_TESTS = {"outcomes.md"}  # Of the first release.
ADDRESS = re.compile(r"(?<![\w/])docs/([\w/-]+\.md(?:#[\w-]+)?)")


def printed_today() -> set[str]:
    """Released migrations can't change, so they count as part of their release."""
    return printed("--untracked", [*NOT_SHIPPED, "sql/migrations"])


def printed_by_releases() -> set[str]:
    return {address for commit in os.environ["RELEASES"].split() for address in printed(commit, NOT_SHIPPED)} - ONLY_IN_UNIT_TESTS


def printed(version: str, excluded: list[str]) -> set[str]:
    """Each path below docs/, with its anchor if it has one."""
    paths = SHIPPED + [f":!{path}" for path in excluded]
    found = subprocess.check_output(["git", "grep", "-I", "--null", "-e", "docs/", version, "--", *paths], cwd=ROOT, text=True)
    matches = (match.split("\0") for match in found.splitlines())
    return {address for file, *_, line in matches if is_printed(file, line) for address in ADDRESS.findall(line)}


def is_printed(file: str, line: str) -> bool:
    is_help = "/args" in file and line.lstrip().startswith("///")
    return is_help or not (COMMENT.match(line) or file.endswith("Cargo.toml"))
