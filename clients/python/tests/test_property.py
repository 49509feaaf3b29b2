"""Data and message are committed together or not at all, in random programs. PROPERTY_SEEDS=2000 runs more of them."""

import os
from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, closing, nullcontext
from random import Random
from typing import Any

import asyncpg
import psycopg_pool
import pytest

from .clients import CLIENTS, Client, entered, wait
from .programs import Run, inside, kinds_for, random_steps, run_sync

SEEDS = range(int(os.environ.get("PROPERTY_SEEDS", "20")))
Library = tuple[Client, Callable[[], Any]]


@pytest.fixture(params=[*CLIENTS, "psycopg+pipeline", "psycopg_async+pipeline"])
def library(request: pytest.FixtureRequest, owner_url: str) -> Iterator[Library]:
    """A client, and a function that takes the only connection from its pool."""
    name, _, pipeline = request.param.partition("+")
    with closing(CLIENTS[name](owner_url, False)) as client, ExitStack() as stack:

        async def create_pool() -> Any:
            if name == "asyncpg":
                return asyncpg.create_pool(owner_url, min_size=1, max_size=1)
            pool = psycopg_pool.AsyncConnectionPool if client.is_async else psycopg_pool.ConnectionPool
            return pool(owner_url, min_size=1, max_size=1, open=False, kwargs={"autocommit": client.is_async})

        @asynccontextmanager
        async def in_pipeline() -> AsyncGenerator[Any]:
            async with inside(pool.connection()) as connection, inside(connection.pipeline()):
                yield connection

        if name in ("asyncpg", "psycopg", "psycopg_async"):
            pool = stack.enter_context(entered(wait(create_pool())))
            yield client, in_pipeline if pipeline else pool.acquire if name == "asyncpg" else pool.connection
        else:
            yield client, lambda: nullcontext(client.connection)


def broken_promises(run: Run, owner: Any, *, is_our_block: bool) -> Iterator[str]:
    # The time at which a transaction began identifies it.
    work = {row["id"]: row["at"] for row in owner.execute("DELETE FROM work RETURNING *")}
    messages = {int(row["payload"]): row["created_at"] for row in owner.execute("DELETE FROM outbox.message RETURNING *")}
    for block in run.blocks:
        may_be_either = block.is_cancelled and block.reached_its_end if is_our_block else block.has_swallowed
        if not block.parent and not may_be_either and block.is_resolved != (block.id in work):
            yield f"resolved is not committed: {block}"
    for call in run.calls:
        transactions = {work.get(block.id) for block in call.block.chain() + call.awaited_in}
        if call.id in messages and transactions != {messages[call.id]}:
            yield f"a message outlived its transaction: {call}"
        if call.id not in messages and call.is_owed and None not in transactions:
            yield f"data was committed without its message: {call}"


def test_data_and_message_share_their_fate(library: Library, owner: Any) -> None:
    client, acquire = library
    owner.execute("CREATE TABLE IF NOT EXISTS work (id bigint, at timestamptz DEFAULT now())")
    n_committed = 0
    for seed in SEEDS:
        random = Random(seed)
        program = [random_steps(random, kinds_for(client)) for _ in range(3)]
        run = Run(client, acquire, random)
        (wait if client.is_async else run_sync)(run.requests(program))
        assert list(broken_promises(run, owner, is_our_block=type(client) is Client)) == [], f"seed {seed}: {program}"
        n_committed += sum(call.is_owed and all(block.is_resolved for block in call.block.chain()) for call in run.calls)
    assert n_committed > len(SEEDS) / 3  # Refusing everything would keep the promise too.
