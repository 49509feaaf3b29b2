"""Questions and lists for the user."""

import sys

from .common import Error


def agrees(question: str) -> bool:
    print(f"{question} [y/N] ", end="", flush=True)
    return sys.stdin.readline().strip().lower() in ("y", "yes")


def choose(question: str, choices: list[str], default: str) -> str:
    while True:
        print(f"{question} {', '.join(choices)} [{default}] ", end="", flush=True)
        if not (line := sys.stdin.readline()):
            raise Error("nothing was changed")
        if (answer := line.strip().lower() or default) in choices:
            return answer


def section(title: str, items: list[str]) -> None:
    if items:
        print(f"\n{title}")
        for item in dict.fromkeys(items):
            print("  - " + item.replace("\n", "\n    "))
