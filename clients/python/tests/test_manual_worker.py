"""Runs the worker of the guide to consuming, as processes on a queue of LocalStack."""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit
from uuid import uuid4

import psycopg
import pytest

from outbox_client import install_sql

from . import servers
from .test_guides import blocks
from .test_manual_consumers import section

RECIPE = dict(blocks(section("Outside Lambda")))
VISIBILITY_SECONDS = 1

# After its insert, the handler does what the order's `fault` says, but only the first time. The worker's pauses are printed.
FAULTS = """
import pathlib
real_sleep, time.sleep = time.sleep, lambda seconds: print("paused for", seconds, flush=True)

def bill_with_fault(connection, message):
    bill(connection, message)
    fault = message.json()["fault"]
    if fault is None or os.path.exists(fault):
        return
    pathlib.Path(fault).touch()
    if fault == "fail":
        raise ValueError("a secret from the payload")
    if fault == "sigterm":
        signal.raise_signal(signal.SIGTERM)
    while fault == "hang" and not os.path.exists("release"):
        real_sleep(0.05)
"""


@dataclass
class Shop:
    sqs: Any
    queue_url: str
    database: psycopg.Connection[Any]
    login_url: str
    folder: Path
    cleanup: ExitStack

    def send(self, order: int, fault: str | None = None) -> None:
        message_id = str(uuid4())
        self.sqs.send_message(
            QueueUrl=self.queue_url,
            MessageBody=json.dumps({"id": order, "amount": 30, "fault": fault}),
            MessageAttributes={"message_id": {"DataType": "String", "StringValue": message_id}},
            **({"MessageGroupId": "one", "MessageDeduplicationId": message_id} if self.queue_url.endswith(".fifo") else {}),
        )

    def start_worker(self) -> subprocess.Popen[bytes]:
        code = replaced(RECIPE["python"], "\nwhile ", f"{FAULTS}\nwhile ")
        code = replaced(code, "inbox.handle(record, bill)", "inbox.handle(record, bill_with_fault)")
        environment = os.environ | {"DATABASE_URL": self.login_url, "ORDERS_QUEUE_URL": self.queue_url}
        with (self.folder / "log").open("ab") as log:
            worker = subprocess.Popen([sys.executable, "-c", code], cwd=self.folder, env=environment, stdout=log, stderr=log)
        self.cleanup.enter_context(worker)
        self.cleanup.callback(worker.kill)
        return worker

    def invoices(self) -> list[int]:
        return [order for (order,) in self.database.execute("SELECT order_id FROM invoice ORDER BY position")]

    def is_queue_empty(self) -> bool:
        names = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"]
        return set(self.sqs.get_queue_attributes(QueueUrl=self.queue_url, AttributeNames=names)["Attributes"].values()) == {"0"}

    def log(self) -> str:
        return (self.folder / "log").read_text("utf-8")

    def wait_until(self, is_so: Callable[[], bool]) -> None:
        deadline = time.monotonic() + 120
        while not is_so():
            assert time.monotonic() < deadline, f"the invoices are {self.invoices()}, and the workers have logged:\n{self.log()}"
            time.sleep(0.1)


def replaced(text: str, old: str, new: str) -> str:
    assert old in text, f"the recipe no longer has {old!r}"
    return text.replace(old, new)


@pytest.fixture
def shop(is_fifo: bool, sqs: Any, empty_url: str, tmp_path: Path) -> Iterator[Shop]:
    with ExitStack() as cleanup:
        attributes = {"VisibilityTimeout": str(VISIBILITY_SECONDS)} | ({"FifoQueue": "true"} if is_fifo else {})
        queue_url = sqs.create_queue(QueueName=servers.scratch_name() + (".fifo" if is_fifo else ""), Attributes=attributes)["QueueUrl"]
        cleanup.callback(sqs.delete_queue, QueueUrl=queue_url)

        servers.execute(empty_url, install_sql())
        database = cleanup.enter_context(psycopg.connect(empty_url, autocommit=True))
        database.execute("CREATE TABLE invoice (order_id int, amount int, position int GENERATED ALWAYS AS IDENTITY)")
        database.execute("GRANT INSERT ON invoice TO outbox_consumer")
        login_url = cleanup.enter_context(servers.login(empty_url, "outbox_consumer"))
        yield Shop(sqs, queue_url, database, login_url, tmp_path, cleanup)


@pytest.mark.parametrize("is_fifo", [False])
def test_three_workers_finish_every_message_while_a_fourth_hangs(shop: Shop) -> None:
    timeouts = replaced(RECIPE["sql"], "'20s'", f"'{VISIBILITY_SECONDS}s'")
    servers.execute(servers.SERVER_URL, replaced(timeouts, "billing", str(urlsplit(shop.login_url).username)))
    for _ in range(4):
        shop.start_worker()

    shop.send(0, "hang")
    shop.wait_until((shop.folder / "hang").exists)
    time.sleep(4 * VISIBILITY_SECONDS)  # Without the login's timeouts, each redelivery would now have caught another worker.
    for order in range(1, 11):
        shop.send(order)
    shop.wait_until(lambda: len(shop.invoices()) >= 11 and shop.is_queue_empty())

    n_failures = shop.log().count("stays in the queue")
    (shop.folder / "release").touch()
    shop.wait_until(lambda: shop.log().count("stays in the queue") > n_failures)
    assert sorted(shop.invoices()) == list(range(11))


@pytest.mark.parametrize("is_fifo", [True])
def test_a_worker_pauses_after_a_failure_keeps_the_order_and_finishes_its_message_on_sigterm(shop: Shop) -> None:
    for order, fault in enumerate([None, "fail", None, "sigterm", None]):
        shop.send(order, fault)
    worker = shop.start_worker()
    shop.wait_until(lambda: worker.poll() is not None)

    assert (worker.returncode, shop.invoices()) == (0, [0, 1, 2, 3]), shop.log()
    assert "stays in the queue: ValueError\npaused for 5\n" in shop.log()
    assert "message failed" in shop.log()
    assert "a secret" not in shop.log()
