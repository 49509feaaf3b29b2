"""Measures each library against the same SQL written by hand, for a call and a whole transaction. Also 10,000 messages at once.

It also measures `Inbox.handle` against `receive` in a transaction.
"""

import json
import statistics
import time
from collections.abc import Callable, Generator
from contextlib import closing, contextmanager, suppress
from functools import partial
from typing import Any

import django.db
import sqlalchemy
from django.conf import settings
from django.utils.connection import ConnectionProxy

import outbox_client.django
from outbox_client import Message, install_sql

from . import servers
from .clients import CLIENTS, Client, DjangoClient, SqlAlchemyClient, Undo, wait
from .inbox.benchmark import measure_inboxes

N_MESSAGES = 10_000
N_SAMPLES = 1_000
N_ROUNDS = 3
SQL = "SELECT outbox.enqueue({}, {}, {}, message_group => {})"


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


def seconds_of_each(client: Client, calls: list[tuple[Callable[[int], Any], int]]) -> list[float]:
    seconds: list[float] = []

    async def call_all() -> None:
        for way, n in calls:
            start = time.perf_counter()
            await way(n)
            seconds.append(time.perf_counter() - start)

    if client.is_async:
        wait(call_all())
    else:
        for way, n in calls:
            start = time.perf_counter()
            way(n)
            seconds.append(time.perf_counter() - start)
    return seconds


def compare(client: Client, *ways: Callable[[int], Any]) -> tuple[float, float]:
    """Returns the median seconds of two ways. They take turns with every call, so that the machine's load affects both."""
    seconds = seconds_of_each(client, [(way, n) for n in range(N_SAMPLES) for way in ways])
    return statistics.median(seconds[0::2]), statistics.median(seconds[1::2])


def whole_transactions(name: str, client: Client) -> tuple[float, float]:
    """Returns the median seconds from BEGIN to COMMIT with one message, by package and by hand."""
    connection = client.connection
    if isinstance(client, DjangoClient | SqlAlchemyClient):
        ours = theirs = client.transaction if isinstance(client, DjangoClient) else connection.begin
    else:
        ours = partial(client.outbox.transaction, connection)
        theirs = (lambda: connection) if name == "psycopg2" else connection.transaction

    def within(begin: Callable[[], Any], enqueue: Callable[[int], Any]) -> Callable[[int], Any]:
        def run(n: int) -> None:
            with begin():
                enqueue(n)

        async def run_async(n: int) -> None:
            async with begin():
                await enqueue(n)

        return run_async if client.is_async else run

    return compare(client, within(ours, by_package(client)), within(theirs, by_hand(name, client)))


def seconds_one_by_one(client: Client) -> float:
    way = by_package(client)
    return sum(seconds_of_each(client, [(way, n) for n in range(N_MESSAGES)]))


def seconds_at_once(client: Client) -> float:
    start = time.perf_counter()
    client.call("enqueue_many", [Message("orders", "order.placed.v1", payload(n), message_group=n % 20) for n in range(N_MESSAGES)])
    return time.perf_counter() - start


@contextmanager
def on_empty_outbox(url: str, client: Client) -> Generator[None]:
    servers.execute(url, "TRUNCATE outbox.message")
    with suppress(Undo), client.transaction():
        yield
        raise Undo  # Nothing commits, so no wake is sent.


def one_round(url: str, name: str) -> dict[str, float]:
    with closing(CLIENTS[name](url, False)) as client, client.configured(wake_queue_url="https://sqs.invalid/1/wake"):
        with on_empty_outbox(url, client):
            ours, theirs = compare(client, by_package(client), by_hand(name, client))
        with on_empty_outbox(url, client):
            one_by_one = seconds_one_by_one(client)
        with on_empty_outbox(url, client):
            at_once = seconds_at_once(client)
        with client.configured(wake_queue_url=""):  # These commit, and a wake would go to the network.
            whole, whole_by_hand = whole_transactions(name, client)
    return {
        "call_microseconds": ours * 1e6,
        "call_vs_by_hand": ours / theirs,
        "transaction_microseconds": whole * 1e6,
        "transaction_vs_by_hand": whole / whole_by_hand,
        "many_vs_one_by_one": one_by_one / at_once,
    }


def medians(rounds: list[dict[str, float]]) -> dict[str, float]:
    return {figure: round(statistics.median(it[figure] for it in rounds), 2) for figure in rounds[0]}


def main() -> None:
    settings.configure(DATABASES={"default": {}})
    django.setup()
    with servers.empty_database() as url:
        servers.execute(url, install_sql())
        # A round visits every library, so that a busy moment spoils only one of a library's rounds.
        rounds = [{name: one_round(url, name) for name in CLIENTS} for _ in range(N_ROUNDS)]
        inbox_rounds = [measure_inboxes(url, N_SAMPLES) for _ in range(N_ROUNDS)]
    inboxes = {name: medians([it[name] for it in inbox_rounds]) for name in inbox_rounds[0]}
    results = {name: medians([it[name] for it in rounds]) for name in CLIENTS}
    worst = {
        "call_vs_by_hand": max(result["call_vs_by_hand"] for result in results.values()),
        "transaction_vs_by_hand": max(result["transaction_vs_by_hand"] for result in results.values()),
        "many_vs_one_by_one": min(result["many_vs_one_by_one"] for result in results.values()),
        "handle_vs_receive": max(result["handle_vs_receive"] for result in inboxes.values()),
    }
    print(json.dumps(worst | {"libraries": results, "inboxes": inboxes}, indent=2))


if __name__ == "__main__":
    main()
