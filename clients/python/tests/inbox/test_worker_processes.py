"""Runs the guide's worker as a process. clients/workers kills such processes and their database."""

import json
import os
import subprocess
import sys
from contextlib import closing
from typing import Any

import psycopg

from outbox_client import install_sql

from .. import servers
from ..test_guides import blocks, page
from .workers import ConsumerQueue, wait_until

GUIDES_WORKER = dict(blocks(page("guides/consumers.md").partition("\n## Outside Lambda\n")[2].partition("\n## ")[0]))["python"]


def test_the_guides_worker_bills_its_own_type_and_exits_on_sigterm(empty_url: str, sqs: Any) -> None:
    servers.execute(empty_url, f"{install_sql()}; CREATE TABLE invoice (order_id int, amount int)")
    with closing(ConsumerQueue(sqs, visibility=600)) as queue:
        queue.send(json.dumps({"id": 1, "amount": 30}), "a secret from the payload")
        queue.send(json.dumps({"id": 2, "amount": 30}), message_type="order.placed.v2")
        environment = os.environ | {"DATABASE_URL": empty_url, "ORDERS_QUEUE_URL": queue.url}
        with subprocess.Popen([sys.executable, "-c", GUIDES_WORKER], env=environment, stderr=subprocess.PIPE, text=True) as worker:
            try:
                wait_until(lambda: queue.counts() == (0, 2))
            finally:
                worker.terminate()
            log = worker.communicate(timeout=30)[1]
    with psycopg.connect(empty_url) as connection:
        assert (worker.returncode, connection.execute("SELECT order_id FROM invoice").fetchall()) == (0, [(1,)])
    assert "no_handler" in log and "JSONDecodeError" in log and "a secret" not in log
