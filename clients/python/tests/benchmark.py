"""Measures each library against the same SQL written by hand, and 10,000 messages at once against one by one."""

import json
import statistics
import time
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from typing import Any

import django.db
import sqlalchemy
from django.conf import settings
from django.utils.connection import ConnectionProxy

import outbox_client.django
from outbox_client import Message, install_sql

from . import servers
from .clients import CLIENTS, Client, DjangoClient, Undo, wait

N_MESSAGES = 10_000
N_SAMPLES = 500
SQL = "SELECT outbox.enqueue_strict({}, {}, {}, message_group => {})"


def payload(n: int) -> dict[str, object]:
    return {"order_id": n, "customer": "Zoë", "cents": 1250}


def by_hand(name: str, client: Client) -> Callable[[int], Any]:
    """Returns what a user would write without the package."""
    # The proxy is what `from django.db import connection` gives.
    connection: Any = ConnectionProxy(django.db.connections, client.alias) if isinstance(client, DjangoClient) else client.connection
    clause, percent, dollar = (
        sqlalchemy.text(SQL.format(":d", ":t", ":p", ":g")),
        SQL.format(*["%s"] * 4),
        SQL.format("$1", "$2", "$3", "$4"),
    )

    def values(n: int) -> tuple[str, ...]:
        return "orders", "order.placed.v1", json.dumps(payload(n)), str(n % 20)

    def on_cursor(n: int) -> Any:
        with connection.cursor() as cursor:
            cursor.execute(percent, values(n))
            return cursor.fetchone()

    async def on_async_cursor(n: int) -> Any:
        async with connection.cursor() as cursor:
            await cursor.execute(percent, values(n))
            return await cursor.fetchone()

    if name.startswith("sqlalchemy"):
        return lambda n: connection.scalar(clause, dict(zip("dtpg", values(n), strict=True)))
    if name == "asyncpg":
        return lambda n: connection.fetchval(dollar, *values(n))
    return on_async_cursor if name == "psycopg_async" else on_cursor


def by_package(client: Client) -> Callable[[int], Any]:
    if isinstance(client, DjangoClient):
        enqueue: Any = partial(outbox_client.django.enqueue, using=client.alias)
    else:
        enqueue = partial(client.outbox.enqueue, client.connection)
    return lambda n: enqueue("orders", "order.placed.v1", payload(n), message_group=n % 20)


def median_seconds(client: Client, *ways: Callable[[int], Any]) -> list[float]:
    """The ways take turns with every call, so that the machine's load affects them alike."""
    samples: list[list[float]] = [[] for _ in ways]
    turns = [(n, way, seconds) for n in range(N_SAMPLES) for way, seconds in zip(ways, samples, strict=True)]

    async def take_turns() -> None:
        for n, way, seconds in turns:
            start = time.perf_counter()
            await way(n)
            seconds.append(time.perf_counter() - start)

    if client.is_async:
        wait(take_turns())
    else:
        for n, way, seconds in turns:
            start = time.perf_counter()
            way(n)
            seconds.append(time.perf_counter() - start)
    return [statistics.median(seconds) for seconds in samples]


def seconds_at_once(client: Client) -> float:
    start = time.perf_counter()
    client.call("enqueue_many", [Message("orders", "order.placed.v1", payload(n), message_group=n % 20) for n in range(N_MESSAGES)])
    return time.perf_counter() - start


def measure(name: str, client: Client) -> dict[str, float]:
    """One by one counts as 10,000 times the median call."""
    with suppress(Undo), client.transaction():
        ours, theirs = median_seconds(client, by_package(client), by_hand(name, client))
        at_once = min(seconds_at_once(client) for _ in range(3))
        raise Undo  # Nothing commits, so no wake is sent.
    return {
        "call_microseconds": round(ours * 1e6),
        "call_vs_by_hand": round(ours / theirs, 2),
        "many_vs_one_by_one": round(ours * N_MESSAGES / at_once, 1),
    }


def main() -> None:
    settings.configure(DATABASES={"default": {}})
    django.setup()
    results = {}
    with servers.empty_database() as url:
        servers.execute(url, install_sql())
        for name, connect in CLIENTS.items():
            with closing(connect(url, False)) as client, client.configured(wake_queue_url="https://sqs.invalid/1/wake"):
                results[name] = measure(name, client)
            servers.execute(url, "TRUNCATE outbox.message")
    worst = {
        "call_vs_by_hand": max(result["call_vs_by_hand"] for result in results.values()),
        "many_vs_one_by_one": min(result["many_vs_one_by_one"] for result in results.values()),
    }
    print(json.dumps(worst | {"libraries": results}, indent=2))


if __name__ == "__main__":
    main()
