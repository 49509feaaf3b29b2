"""Runs the guide's worker as processes, which are started again when they exit, on a Postgres of their own."""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import psycopg
import pytest

from outbox_client import install_sql

from .. import servers
from ..standby import OwnServer, own_server
from ..test_guides import blocks, page
from .workers import ConsumerQueue, wait_until

GUIDES_WORKER = dict(blocks(page("guides/consumers.md").partition("\n## Outside Lambda\n")[2].partition("\n## ")[0]))["python"]
SETUP, _, _ = GUIDES_WORKER.partition("inbox.work(")
SYNC_WORKER = f"""{SETUP}
import datetime, time

def bill_slowly(connection, message):
    bill(connection, message)
    time.sleep(600 if message.json()["id"] < 0 else 0.2)

inbox.work(os.environ["ORDERS_QUEUE_URL"], bill_slowly, timeout=datetime.timedelta(seconds=4))
"""
ASYNC_WORKER = """
import asyncio, datetime, os, psycopg, outbox_client

async def bill_slowly(connection, message):
    await connection.execute("INSERT INTO invoice VALUES (%(id)s, %(amount)s)", message.json())
    await asyncio.sleep(600 if message.json()["id"] < 0 else 0.2)

inbox = outbox_client.AsyncInbox(lambda: psycopg.AsyncConnection.connect(os.environ["DATABASE_URL"]), "billing")
asyncio.run(inbox.work(os.environ["ORDERS_QUEUE_URL"], bill_slowly, timeout=datetime.timedelta(seconds=4)))
"""
N_ORDERS, N_GROUPS = 120, 6


def order(id: int) -> str:
    return json.dumps({"id": id, "amount": 30})


class Platform:
    def __init__(self, code: str, n_workers: int, server: OwnServer, queue: ConsumerQueue, log: Path) -> None:
        self._code, self._log, self._server = code, log, server
        self._environment = os.environ | {"DATABASE_URL": server.url, "ORDERS_QUEUE_URL": queue.url}
        self.workers = [self._start() for _ in range(n_workers)]

    def invoices(self) -> list[int]:
        with psycopg.connect(self._server.url) as connection:
            return [id for (id,) in connection.execute("SELECT order_id FROM invoice ORDER BY position")]

    def restart_ended(self) -> None:
        self.workers = [it if it.poll() is None else self._start() for it in self.workers]

    def log(self) -> str:
        return self._log.read_text("utf-8")

    def close(self) -> None:
        for worker in self.workers:
            with worker:
                worker.kill()

    def _start(self) -> subprocess.Popen[bytes]:
        with self._log.open("ab") as log:
            return subprocess.Popen([sys.executable, "-c", self._code], env=self._environment, stdout=log, stderr=log)


@pytest.fixture(scope="module")
def running_server() -> Iterator[OwnServer]:
    with own_server() as server:
        servers.execute(server.url, f"{install_sql()}; CREATE TABLE invoice (order_id int, amount int, position serial)")
        yield server


@pytest.fixture
def server(running_server: OwnServer) -> OwnServer:
    servers.execute(running_server.url, "TRUNCATE invoice")
    return running_server


def test_the_guides_worker_bills_its_own_type_and_exits_on_sigterm(server: OwnServer, sqs: Any, tmp_path: Path) -> None:
    with (
        closing(ConsumerQueue(sqs, visibility=600)) as queue,
        closing(Platform(GUIDES_WORKER, 1, server, queue, tmp_path / "log")) as platform,
    ):
        queue.send(order(1), "a secret from the payload")
        queue.send(order(2), message_type="order.placed.v2")
        wait_until(lambda: queue.counts() == (0, 2), explain=platform.log)
        platform.workers[0].terminate()
        assert (platform.workers[0].wait(30), platform.invoices()) == (0, [1])
        assert "no_handler" in platform.log() and "JSONDecodeError" in platform.log() and "a secret" not in platform.log()


@pytest.mark.parametrize(
    ("code", "is_fifo"), [(SYNC_WORKER, False), (SYNC_WORKER, True), (ASYNC_WORKER, False)], ids=["standard", "fifo", "async"]
)
def test_only_the_bad_and_the_hung_message_are_given_up_despite_kills_and_restarts(
    code: str, is_fifo: bool, server: OwnServer, sqs: Any, tmp_path: Path
) -> None:
    def run_until(is_so: Callable[[], bool]) -> None:
        def check() -> object:
            platform.restart_ended()
            return is_so()

        wait_until(check, 240, platform.log)

    def run_until_billed(n_orders: int) -> None:
        run_until(lambda: len(platform.invoices()) >= n_orders)

    def restart_database() -> None:
        with server.crashed():
            end = time.monotonic() + 5  # Longer than the visibility timeout
            run_until(lambda: time.monotonic() > end)

    bad, hung = "not an order", order(-1)
    with closing(ConsumerQueue(sqs, visibility=4, is_fifo=is_fifo)) as queue:
        for id in range(N_ORDERS):
            queue.send(*{7: [bad], 8: [hung]}.get(id, []), order(id), group=str(id % N_GROUPS))
        with closing(Platform(code, 2, server, queue, tmp_path / "log")) as platform:
            for index in range(2):
                run_until_billed(10 + 35 * index)
                platform.workers[index].kill()
                run_until_billed(25 + 35 * index)
                restart_database()
            run_until(queue.is_empty)
            invoices = platform.invoices()
        assert (sorted(invoices), queue.dead_bodies()) == (list(range(N_ORDERS)), [bad, hung]), platform.log()
    if is_fifo:
        assert sorted(invoices, key=lambda id: id % N_GROUPS) == sorted(range(N_ORDERS), key=lambda id: id % N_GROUPS)
