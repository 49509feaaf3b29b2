"""An order and its message commit together despite timeouts, lost connections and lock waits. PROPERTY_SEEDS=200 runs more requests."""

import asyncio
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, nullcontext, suppress
from dataclasses import dataclass, field
from random import Random
from typing import Any

import pytest
import sqlalchemy
from django.db import transaction

from outbox_client import AsyncOutbox, Outbox

from .clients import wait
from .pools import POOLS, TIMEOUT_SECONDS, Acquire
from .programs import inside, resolved, run_sync
from .proxy import FaultyProxy
from .test_property import SEEDS

N_PARALLEL = 4
FAULTS = {
    "server timeout": ["SET LOCAL statement_timeout = 1", "SELECT pg_sleep(1)"],
    "slow statement": [f"SELECT pg_sleep({TIMEOUT_SECONDS * 1.5})"],
    "lock wait": [f"SET LOCAL lock_timeout = {TIMEOUT_SECONDS * 1500:.0f}", "SELECT pg_advisory_xact_lock(62)"],
    "killed": ["SELECT pg_terminate_backend(pg_backend_pid())"],
    "killed while idle": ["SET LOCAL idle_in_transaction_session_timeout = 1"],
}


@dataclass
class Requests:
    library: str
    acquire: Acquire
    reached_their_end: set[int] = field(default_factory=set)
    succeeded: set[int] = field(default_factory=set)

    def __post_init__(self) -> None:
        self.is_async = "async" in self.library
        self.outbox: Any = AsyncOutbox() if self.is_async else Outbox()

    def run(self, ids: range, *, has_faults: bool) -> None:
        async def in_turn(first: int) -> None:
            for id in ids[first::N_PARALLEL]:
                random = Random(id)
                with suppress(Exception):
                    request = self._request(id, random, has_faults)
                    has_deadline = has_faults and self.is_async and random.random() < 0.2
                    await (asyncio.wait_for(request, random.random() * TIMEOUT_SECONDS * 2) if has_deadline else request)

        async def in_tasks() -> None:
            await asyncio.gather(*map(in_turn, range(N_PARALLEL)))

        if self.is_async:
            wait(in_tasks())
        else:
            with ThreadPoolExecutor(N_PARALLEL) as threads:
                list(threads.map(run_sync, map(in_turn, range(N_PARALLEL))))

    async def _request(self, id: int, random: Random, has_faults: bool) -> None:
        steps = ["order", "message", *([random.choice(list(FAULTS))] if has_faults and random.random() < 0.3 else [])]
        random.shuffle(steps)
        async with inside(self.acquire()) as connection:
            async with inside(self._begin(connection, is_nested=False)):
                for step in steps:
                    if step == "order":
                        await self._execute(connection, f"INSERT INTO placed VALUES ({id})")
                    elif step == "message":
                        await resolved(self.outbox.enqueue(connection, "orders", "t", id))
                    else:
                        await self._fault(connection, step, random.choice(["raised", "caught", "caught outside a savepoint"]))
                self.reached_their_end.add(id)
            self.succeeded.add(id)

    async def _fault(self, connection: Any, fault: str, handling: str) -> None:
        with nullcontext() if handling == "raised" else suppress(Exception):
            async with inside(self._begin(connection, is_nested=True) if "savepoint" in handling else nullcontext()):
                for sql in FAULTS[fault]:
                    await self._execute(connection, sql)
                await resolved((asyncio.sleep if self.is_async else time.sleep)(0.005))

    def _begin(self, connection: Any, *, is_nested: bool) -> Any:
        if "sqlalchemy" in self.library:
            return connection.begin_nested() if is_nested else connection.begin()
        return transaction.atomic(connection.alias) if self.library == "django" else self.outbox.transaction(connection)

    async def _execute(self, connection: Any, sql: str) -> None:
        target = connection if hasattr(connection, "execute") else connection.cursor()
        await resolved(target.execute(sqlalchemy.text(sql) if "sqlalchemy" in self.library else sql))


@pytest.fixture
def proxy(owner_url: str, owner: Any) -> Iterator[FaultyProxy]:
    owner.execute("CREATE TABLE placed (id int); SELECT pg_advisory_lock(62)")
    with closing(FaultyProxy(owner_url, TIMEOUT_SECONDS * 1.5)) as proxy:
        yield proxy
    owner.execute("SELECT pg_advisory_unlock(62); DROP TABLE placed")


def wait_until_no_transaction_is_open(owner: Any) -> None:
    query = "SELECT query FROM pg_stat_activity WHERE datname = current_database() AND usename IS NOT NULL AND xact_start < now()"
    deadline = time.monotonic() + 10
    while rows := owner.execute(query).fetchall():
        assert time.monotonic() < deadline, f"a connection went back to its pool with a transaction open: {rows}"
        wait(asyncio.sleep(0.02))


@pytest.mark.parametrize("library", POOLS)
def test_no_order_is_without_its_message_and_no_message_without_its_order(library: str, proxy: FaultyProxy, owner: Any) -> None:
    ids = range(len(SEEDS) * 2)
    with POOLS[library](proxy.url) as acquire:
        requests = Requests(library, acquire)
        proxy.random = Random(1)
        requests.run(ids, has_faults=True)
        proxy.random = None
        wait_until_no_transaction_is_open(owner)
        # Good requests would commit what a failed one has left behind. On a busy machine, they may time out too.
        for first in range(len(ids), len(ids) + 400, N_PARALLEL):
            requests.run(range(first, first + N_PARALLEL), has_faults=False)
            if first in requests.succeeded:
                break
        wait_until_no_transaction_is_open(owner)

    orders = {row["id"] for row in owner.execute("SELECT id FROM placed")}
    assert {int(row["payload"]) for row in owner.execute("SELECT payload FROM outbox.message")} == orders
    assert first in orders
    assert orders <= requests.reached_their_end
    if "sqlalchemy" not in library and library != "django":  # Their blocks end normally after a caught error.
        assert requests.succeeded <= orders
