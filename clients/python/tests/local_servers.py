"""A clone after `make demo`, in which the tests' servers stand for those that the demo starts."""

import os
import secrets
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from . import servers
from .project import Project

# A reader's shell may still have these. Any of them makes a page fail if it stays set.
LEFT_BY_THE_RUNBOOK = {
    "DATABASE_URL": "the shared database",
    "OUTBOX_DATABASE_URL": "the shared database",
    "OUTBOX_VIA": "the shared stack",
    "OUTBOX_SOURCES": "the shared sources",
    "AWS_ENDPOINT_URL_SQS": "the shared endpoint",
}


@dataclass
class Clone:
    project: Project
    name: str
    """An unused name for tools/local/enter.sh."""


@contextmanager
def clone_in(folder: Path) -> Generator[Clone]:
    state = folder / ".local"
    state.mkdir(parents=True)
    addresses = {"DATABASE_URL": servers.SERVER_URL, "AWS_ENDPOINT_URL": os.environ["AWS_ENDPOINT_URL"]}
    settings = addresses | {"AWS_REGION": "us-east-1"}
    (state / "env").write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    (state / "own-addresses").write_text("".join(f"{address}\n" for address in addresses.values()))
    for name in ("clients", "examples", "sql", "tools", "Cargo.toml", ".local/venv"):
        (folder / name).symlink_to(servers.CHECKOUT / name)
    (folder / "target").symlink_to(servers.CHECKOUT / os.environ.get("CARGO_TARGET_DIR", "target"))

    clone = Clone(Project(folder), f"reader_{secrets.token_hex(6)}")
    clone.project.environment |= LEFT_BY_THE_RUNBOOK
    try:
        yield clone
    finally:
        servers.execute(servers.SERVER_URL, f"DROP DATABASE IF EXISTS {clone.name} WITH (FORCE)")
