"""A FIFO queue without a dead-letter queue, from a handler's bug to `outbox give-up`."""

import os
import subprocess
from collections import Counter
from contextlib import closing
from random import Random
from typing import Any
from uuid import uuid4

import psycopg
import pytest

from outbox_client import Inbox, ReceivedMessage

from .test_worker import stop_after
from .workers import ConsumerQueue, wait_until

SEED = int(os.environ.get("SEED", "1"))
BUSY, OTHERS = "busy", ("b", "c", "d")


def test_a_busy_group_keeps_its_order_through_a_bug_its_fix_and_a_poison_message(
    owner: Any, owner_url: str, producer_url: str, sqs: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    random, sent, bugs = Random(SEED), Counter[str](), {"vat"}

    def bill(connection: Any, message: ReceivedMessage) -> None:
        connection.execute("INSERT INTO effect VALUES (%s, nextval('position'))", [f"{message.message_group} {int(message.text())}"])
        if message.attributes.get("needs") in bugs:
            raise KeyError("vat")

    def send(group: str, **attributes: str) -> None:
        queue.send(str(sent[group]), group=group, **attributes)
        sent[group] += 1

    def send_some() -> None:
        for group in [BUSY, *OTHERS, *random.choices([BUSY, BUSY, *OTHERS], k=random.randint(4, 8))]:
            send(group)

    def billed(group: str) -> list[int]:
        rows = owner.execute("SELECT name FROM effect WHERE split_part(name, ' ', 1) = %s ORDER BY once", [group])
        return [int(row["name"].split()[1]) for row in rows]

    def outbox(*arguments: str) -> subprocess.CompletedProcess[str]:
        environment = os.environ | {"DATABASE_URL": owner_url}
        return subprocess.run(["outbox", *arguments], env=environment, capture_output=True, text=True, check=False)

    def stays_held(n_billed: int, error_type: str) -> None:
        """More deliveries than a dead-letter queue usually allows, while every group gets new messages."""
        query = "SELECT FROM outbox.failing WHERE error_type = %s AND n_deliveries >= %s"
        for count in range(1, 7):
            wait_until(lambda count=count: owner.execute(query, [error_type, count]).rowcount)  # type: ignore[misc]
            if count % 2:
                send_some()
        wait_until(lambda: all(len(billed(it)) == sent[it] for it in OTHERS))
        status = outbox("status", "--oldest-due-limit", "1s")
        assert (len(billed(BUSY)), status.returncode, error_type in status.stdout) == (n_billed, 1, True)

    def heals() -> None:
        send_some()
        wait_until(queue.is_empty)
        assert outbox("status", "--oldest-due-limit", "1s").returncode == 0

    def script() -> None:
        send_some()
        n_before = sent[BUSY]
        send(BUSY, needs="vat")
        stays_held(n_before, "KeyError")
        bugs.clear()
        heals()

        n_before, poison = sent[BUSY], str(uuid4())
        queue.send("not a number", group=BUSY, message_id=poison)
        stays_held(n_before, "ValueError")
        given_up = outbox("give-up", "--consumer", "billing", "--message-id", poison, "--reason", "not an order", "--yes")
        assert given_up.returncode == 0, given_up.stderr
        heals()

    monkeypatch.setattr("outbox_client._inbox.worker.queue._WAIT_SECONDS", 1)
    owner.execute("CREATE SEQUENCE IF NOT EXISTS position; GRANT USAGE ON position TO PUBLIC")
    with (
        closing(ConsumerQueue(sqs, visibility=2, is_fifo=True, deliveries=None)) as queue,
        closing(Inbox(lambda: psycopg.connect(producer_url), "billing")) as inbox,
        stop_after(script) as stop,
    ):
        inbox.work(queue.url, bill, stop=stop)
    assert {group: billed(group) for group in sent} == {group: list(range(count)) for group, count in sent.items()}, f"SEED={SEED}"
