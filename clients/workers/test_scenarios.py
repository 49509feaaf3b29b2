"""The rules of docs/reference/inbox.md#the-worker, on each worker as a process."""

import json
import os
import signal
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import boto3
import psycopg
import pytest
from fleet import COMMANDS, Fleet, Forwarder
from outbox_client import install_sql
from tests.inbox.workers import ConsumerQueue
from tests.servers import empty_database, execute, login
from tests.standby import own_server

SCHEMA = (
    f"{install_sql()}; CREATE TABLE effect (name text, process int, position serial); GRANT ALL ON effect, effect_position_seq TO PUBLIC"
)
GIVE_UP = "SELECT outbox.give_up(consumer, ARRAY[inbox_id], 'test', '{}', 'bad')::text FROM outbox.failing WHERE source = 'bad'"
HANGS = 600

Setup = Callable[..., tuple[ConsumerQueue, Fleet]]


def order(name: object, seconds: float = 0.1, does: str | None = None) -> str:
    return json.dumps({"name": str(name), "seconds": seconds, "does": does})


def column(url: str, sql: Any = "SELECT name FROM effect ORDER BY position") -> list[Any]:
    with psycopg.connect(url) as connection:
        return [value for (value,) in connection.execute(sql)]


@pytest.fixture
def url() -> Iterator[str]:
    with empty_database() as url:
        execute(url, SCHEMA)
        yield url


@pytest.fixture(params=COMMANDS)
def setup(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Setup]:
    def create(url: str, *, timeout: int = 300, visibility: int = 600, **options: Any) -> tuple[ConsumerQueue, Fleet]:
        sqs = boto3.client("sqs", endpoint_url=os.environ["AWS_ENDPOINT_URL"])
        queue = stack.enter_context(closing(ConsumerQueue(sqs, visibility=visibility, **options)))
        fleet = Fleet(request.param, tmp_path / "log", DATABASE_URL=url, QUEUE_URL=queue.url, TIMEOUT=str(timeout), ON_DEAD="hold")
        return queue, stack.enter_context(closing(fleet))

    with ExitStack() as stack:
        yield create


@pytest.mark.parametrize("is_fifo", [False, True], ids=["standard", "fifo"])
def test_each_good_message_has_one_effect_in_order_whatever_happens(setup: Setup, is_fifo: bool) -> None:
    n_groups, sent, bad = 6, list[int](), [order("hung", HANGS), order("poison", does="fail")]
    visibility = 8  # A machine that stalls for a few seconds must not cost a delivery.

    def send(n_messages: int = 12) -> None:
        for number in range(len(sent), len(sent) + n_messages):
            queue.send(order(number), group=str(number % n_groups))
            sent.append(number)

    def get_busy() -> None:
        """Each fault meets a worker that has just handled a message, and has more to do."""
        send()
        fleet.run_until(lambda: len(column(server.url)) > len(sent) - 12)
        send(6)

    def change_login(change: str) -> None:
        execute(server.url, f"ALTER ROLE app {change}")
        execute(server.url, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'")

    def url_with(password: str) -> str:
        return f"postgresql://app:{password}@/postgres?host={server.folder}"

    with own_server() as server:
        (server.folder / "pg_hba.conf").write_text("local all postgres trust\nlocal all app scram-sha-256\n")
        role = "CREATE ROLE app LOGIN PASSWORD 'old' IN ROLE outbox_consumer; GRANT USAGE ON SCHEMA outbox TO app"
        execute(server.url, f"{SCHEMA}; {role}; SELECT pg_reload_conf()")
        queue, fleet = setup(url_with("old"), timeout=10, visibility=visibility, is_fifo=is_fifo, deliveries=None if is_fifo else 6)
        fleet.start(2)

        get_busy()
        fleet.workers[0].kill()
        get_busy()
        with server.crashed():
            fleet.run_for(visibility + 1)
        get_busy()
        change_login("SET default_transaction_read_only = on")
        send(6)
        fleet.run_for(visibility + 1)
        change_login("RESET ALL")
        get_busy()
        fleet.settings["DATABASE_URL"] = url_with("new")
        change_login("PASSWORD 'new'")
        get_busy()

        for group, body in enumerate(bad):  # In a FIFO queue, each holds its group until it is given up.
            queue.send(body, group=str(group), outbox_source="bad")
        send()
        fleet.run_until(lambda: len(column(server.url, "SELECT 1 FROM outbox.failing WHERE source = 'bad' AND n_failures > 0")) == 2)
        n_held = 4 if is_fifo else 0
        fleet.run_until(lambda: len(column(server.url)) >= len(sent) - n_held)
        assert len(column(server.url)) == len(sent) - n_held
        fleet.run_until(lambda: not column(server.url, GIVE_UP) and queue.is_empty())

        effects = [int(name) for name in column(server.url)]
        fleet.close()
    assert sorted(effects) == sent and set(queue.dead_bodies()) <= set(bad), fleet.log()
    if is_fifo:
        assert sorted(effects, key=lambda it: it % n_groups) == sorted(sent, key=lambda it: it % n_groups)


def test_a_fifo_queue_with_a_dead_letter_queue_is_refused_unless_a_group_may_go_on(url: str, setup: Setup) -> None:
    queue, fleet = setup(url, visibility=2, is_fifo=True, deliveries=1)
    queue.send(poison := order("poison", does="fail"), order("next"))
    assert (fleet.start().wait(60), queue.counts()) == (1, (2, 0))
    assert fleet.log().index("14 days") < fleet.log().index("alarms") < fleet.log().index("remove its redrive policy")

    fleet.settings["ON_DEAD"] = "continue"
    fleet.start()
    fleet.wait_until(queue.is_empty)
    assert (column(url), queue.dead_bodies()) == (["next"], [poison])


def test_an_outage_that_outlasts_the_timeout_returns_the_messages_and_ends_the_worker(url: str, setup: Setup) -> None:
    with login(url, "outbox_consumer") as login_url:
        name = urlsplit(login_url).username
        queue, fleet = setup(login_url, timeout=3)
        queue.send(order("first"))
        running = fleet.start()
        fleet.wait_until(queue.is_empty)
        execute(url, f"ALTER ROLE {name} NOLOGIN")
        execute(url, f"SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity WHERE usename = '{name}'")
        queue.send(order("a"), order("b"))
        started_in_outage = fleet.start()
        assert (running.wait(60), started_in_outage.wait(60), queue.counts()) == (1, 1, (2, 0))
    assert fleet.log().count("worker started") == 1 and "has been unavailable" in fleet.log()
    assert column(url, "SELECT count(*) FROM outbox.inbox_failure") == [0]


def test_a_hung_handler_ends_the_process_even_in_a_thread_pool(url: str, setup: Setup) -> None:
    queue, fleet = setup(url, timeout=2)
    queue.send(order("hung", HANGS), order("good"))
    assert (fleet.start().wait(60), column(url), queue.counts()) == (1, ["good"], (0, 1))
    assert column(url, "SELECT error_type FROM outbox.failing") == ["out_of_time"]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has socket filters and TCP_USER_TIMEOUT")
def test_a_silent_connection_is_noticed_long_before_the_timeout(url: str, setup: Setup) -> None:
    with closing(Forwarder(url)) as forwarder:
        queue, fleet = setup(forwarder.url, timeout=600)
        queue.send(*(order(number, 0.3) for number in range(12)))
        fleet.start()
        fleet.wait_until(queue.is_empty)
        forwarder.fail_over()
        queue.send(*(order(number) for number in range(12, 20)))
        fleet.run_until(queue.is_empty, 60)
    assert sorted(map(int, column(url))) == list(range(20))
    assert column(url, "SELECT count(*) FROM outbox.inbox_failure") == [0]


def test_a_message_that_kills_the_process_takes_no_other_to_the_dead_letter_queue(url: str, setup: Setup) -> None:
    """Before each restart, all messages are visible again. Those around the killer are slower, so they would die with it."""
    queue, fleet = setup(url, visibility=3, deliveries=3)
    queue.send(order(0), killer := order("killer", 0.2, "kill"), *(order(number, 0.4) for number in range(1, 8)))
    fleet.restart_pause = 3.5
    fleet.start()
    fleet.run_until(queue.is_empty)
    assert (sorted(map(int, column(url))), queue.dead_bodies()) == (list(range(8)), [killer])


def test_after_two_restarts_a_message_that_kills_the_process_lets_other_groups_go_first(url: str, setup: Setup) -> None:
    queue, fleet = setup(url, visibility=2, is_fifo=True, deliveries=None)
    queue.send(order("killer", 0, "kill"), order("follower"), group="held")
    for _ in range(2):
        assert fleet.start().wait(60) == -signal.SIGKILL
    fleet.wait_until(lambda: queue.counts() == (2, 0))
    queue.set_visibility(600)
    for number in range(10):
        queue.send(order(number), group=str(number))
    third = fleet.start()
    fleet.wait_until(lambda: third.poll() is not None or (len(column(url)), queue.counts()[1]) == (10, 1))
    assert (third.poll(), sorted(column(url))) == (None, list("0123456789"))


def test_a_second_worker_gets_its_share_and_sigterm_lets_the_handlers_finish(url: str, setup: Setup) -> None:
    queue, fleet = setup(url)
    queue.send(*(order(number, 3) for number in range(12)))
    with psycopg.connect(url) as gate:
        gate.execute("LOCK TABLE effect IN EXCLUSIVE MODE")
        for n_held in (4, 8):
            fleet.start()
            fleet.wait_until(lambda n_held=n_held: queue.counts()[1] >= n_held)
        fleet.wait_until(lambda: column(url, "SELECT count(*) FROM pg_locks WHERE relation = 'effect'::regclass AND NOT granted") == [8])
        assert queue.counts() == (4, 8)
        for worker in fleet.workers:
            worker.terminate()
    assert [worker.wait(60) for worker in fleet.workers] == [0, 0]
    assert (list(Counter(column(url, "SELECT process FROM effect")).values()), queue.counts()) == ([4, 4], (4, 0))
