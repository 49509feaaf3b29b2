"""Follows the page on local development, and checks that its script never leads a shell to other servers than the clone's own."""

import re

import pytest

from .local_servers import Clone
from .test_guides import blocks, page

# Bash can still list a job that has ended.
STOP_JOBS_AT_EXIT = """trap 'kill $(jobs -p) 2>/dev/null || true' EXIT"""

# What the page's last section leaves to the reader.
SEND_TO_THE_NEW_QUEUE = """
psql "$DATABASE_URL" -c "SELECT outbox.enqueue('orders', 'order.placed.v1', 'an order')"
outbox relay --until-drained
curl -fsS "$AWS_ENDPOINT_URL/?Action=ReceiveMessage&QueueUrl=$ORDERS_QUEUE_URL&WaitTimeSeconds=20"
"""


def test_a_local_relay_sends_to_the_first_queue_and_to_the_templates(clone: Clone) -> None:
    text = page("start/develop.md").replace("my_app", clone.name).replace("billing", clone.name.replace("_", "-"))
    text = re.sub(r"(?m)^.*/up --demo$", "", text).replace("CLONE", str(clone.project.folder))  # The servers already run.
    commands = [code for language, code in blocks(text) if language == "sh"]
    # `wait` returns only if the page has stopped the relay.
    printed = clone.project.run("\n".join([STOP_JOBS_AT_EXIT, *commands, "wait", SEND_TO_THE_NEW_QUEUE]))
    assert r'"Body": "{\"id\": 42}"' in printed, printed
    assert "<Body>an order</Body>" in printed, printed


@pytest.mark.parametrize("address", ["DATABASE_URL", "AWS_ENDPOINT_URL"])
def test_a_server_of_the_users_own_is_refused_and_no_setting_stays(clone: Clone, address: str) -> None:
    settings = clone.project.folder / ".local/env"
    settings.write_text(re.sub(f"(?m)^{address}=.*", f"{address}=another", settings.read_text()))
    printed = clone.project.run(f"source tools/local/enter.sh {clone.name} 2>&1 || echo refused; env")
    assert "has no servers of its own" in printed and "\nrefused\n" in printed
    assert not re.findall(r"(?m)^(?:DATABASE_URL|OUTBOX_|AWS_ENDPOINT_URL).*", printed)


def test_entering_again_keeps_the_data(clone: Clone) -> None:
    enter = f"source tools/local/enter.sh {clone.name}"
    clone.project.run(f'{enter}; psql -Xq "$DATABASE_URL" -c "CREATE TABLE kept AS SELECT 42"')
    assert clone.project.run(f'{enter}; psql -XAt "$DATABASE_URL" -c "TABLE kept"') == "42\n"
