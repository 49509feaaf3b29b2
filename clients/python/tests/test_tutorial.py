"""Follows the tutorial in one shell, in each of its languages.

A block of `sh` is run, and a block of `text` is the last line that it must print. Any other block is a file, named in its first line.
"""

import json
import os
import re
import shlex
from pathlib import Path

import pytest

from .project import Project
from .queues import Queue
from .servers import CHECKOUT
from .test_develop import LEFT_BY_THE_RUNBOOK
from .test_guides import blocks

NODE_TESTS = CHECKOUT / "clients/typescript/test"
DECLINED_ORDER = "place Bob 500\n"


def stand_ins() -> str:
    """The servers already run, and `Project` needs no pip. npm installs the versions that the TypeScript package is tested with."""
    versions = json.loads((NODE_TESTS / "package.json").read_text("utf-8"))["devDependencies"]
    return f"""
        make() {{ [[ $* == demo ]]; }}
        python3() {{ command python3 "$@" --without-pip; }}
        declare -A versions=({" ".join(f"['{name}']=@{version}" for name, version in versions.items())})
        npm() {{
            local word words=()
            for word; do words+=("$word${{versions[$word]:-}}"); done
            cp {shlex.quote(str(NODE_TESTS / "package-lock.json"))} .
            command npm "${{words[@]}}" --prefer-offline --no-audit --no-fund
        }}
    """


def chosen_sections(language: str) -> str:
    """The tutorial's headings of level three are alternatives."""
    sections = re.split(r"^(?=##)", (CHECKOUT / "docs/start/tutorial.md").read_text("utf-8"), flags=re.MULTILINE)
    wanted = ("## ", f"### {language}\n")
    return "".join(section for section in sections if section.startswith(wanted))


def as_shell(language: str, code: str) -> str:
    if code == DECLINED_ORDER:
        return f'if {{ {code}}} 2>"$output"; then echo "the order was accepted"; exit 1; fi; grep -Ei "error: +card declined" "$output"'
    if language == "sh":
        return f'{{ {code}}} >"$output"'
    if language == "text":
        return f'tail -n 1 "$output" | diff - <(printf %s {shlex.quote(code)}); echo "as the tutorial says"'
    named = re.match(r"(?:#|//|--) (\S+)\n", code)
    assert named, f"this block names no file:\n{code}"
    return f"printf %s {shlex.quote(code)} >{named[1]}"


@pytest.fixture
def clone(tmp_path: Path, empty_url: str, queue: Queue) -> Project:
    """A clone after `make demo`, with a database and a queue of its own."""
    folder = tmp_path / "clone"
    (folder / ".local").mkdir(parents=True)
    settings = {
        "DATABASE_URL": empty_url,
        "ORDERS_QUEUE_URL": queue.url,
        "AWS_ENDPOINT_URL": os.environ["AWS_ENDPOINT_URL"],
        "AWS_REGION": "us-east-1",
    }
    (folder / ".local/env").write_text("".join(f"{name}={shlex.quote(value)}\n" for name, value in settings.items()))
    for name in ("clients", "sql", "Cargo.toml"):
        (folder / name).symlink_to(CHECKOUT / name)
    (folder / "target").symlink_to(CHECKOUT / os.environ.get("CARGO_TARGET_DIR", "target"))
    project = Project(folder)
    project.environment |= {
        **LEFT_BY_THE_RUNBOOK,
        "output": str(tmp_path / "output"),
        "UV_BUILD_CONSTRAINT": str(CHECKOUT / "clients/python/build-requirements.txt"),
    }
    return project


@pytest.mark.parametrize("language", ["Python", "TypeScript", "SQL"])
def test_the_tutorial_bills_an_order_once_and_a_rollback_never(clone: Project, language: str) -> None:
    steps = [as_shell(*block) for block in blocks(chosen_sections(language))]
    printed = clone.run("\n".join([stand_ins(), *steps]))
    assert "card declined" in printed
    assert printed.count("as the tutorial says") == 5
