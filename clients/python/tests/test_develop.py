"""Follows the page on local development in an empty folder, with the emulator that it installs."""

import re
import socket
from pathlib import Path

from .project import Project
from .servers import CHECKOUT
from .test_guides import blocks, page

# Bash can still list a job that has ended.
STOP_JOBS_AT_EXIT = """trap 'kill $(jobs -p) 2>/dev/null || true' EXIT"""

# A reader's shell may still have these. Any of them makes the page fail if it stays set.
LEFT_BY_THE_RUNBOOK = {
    "OUTBOX_DATABASE_URL": "the shared database",
    "OUTBOX_VIA": "the shared stack",
    "OUTBOX_SOURCES": "the shared sources",
}

# What the page's step 5 leaves to the reader's application.
SEND_AN_ORDER = """
psql "$DATABASE_URL" -c "SELECT outbox.enqueue('orders', 'order.placed.v1', 'an order')"
curl -fsS "$AWS_ENDPOINT_URL/?Action=ReceiveMessage&QueueUrl=$ORDERS_QUEUE_URL&WaitTimeSeconds=20"
"""


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def test_a_local_relay_sends_a_message_to_the_emulator(tmp_path: Path, empty_url: str) -> None:
    project = Project(tmp_path)
    # Only what the page sets may lead to a database or an emulator. make check-release tests installing the CLI.
    project.environment = {name: value for name, value in project.environment.items() if not name.startswith(("AWS_", "DATABASE_"))}
    project.environment |= {
        **LEFT_BY_THE_RUNBOOK,
        "PIP_CONSTRAINT": str(CHECKOUT / "tests/e2e/requirements.txt"),
        "PIP_COMPILE": "false",
    }

    text = page("start/develop.md").replace("4566", str(free_port())).replace("CLONE/examples", f"{CHECKOUT}/examples")
    text = re.sub(r"postgres://\S+", lambda _: f"'{empty_url}'", text)
    commands = [STOP_JOBS_AT_EXIT]
    for language, code in blocks(text):
        if code.startswith("# outbox.env\n"):
            (project.folder / "outbox.env").write_text(code, "utf-8")
        elif language == "sh":
            commands.append(code)
    commands.insert(-1, SEND_AN_ORDER)

    printed = project.run("\n".join([*commands, "wait"]))  # This returns only if the page's last command stops both programs.
    assert re.search(r"<Body>\{(&quot;|\")id(&quot;|\"): 42\}</Body>", printed), printed
    assert "<Body>an order</Body>" in printed, printed
