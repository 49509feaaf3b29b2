"""`work` on LocalStack. clients/workers has the scenarios that it shares with TypeScript's."""

import asyncio
import json
import os
import signal
import threading
import time
from collections import Counter
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from datetime import timedelta
from typing import Any
from urllib.parse import urlsplit

import boto3
import django.db
import flask
import pytest
import sqlalchemy
from botocore.exceptions import ClientError, EndpointConnectionError

from outbox_client import Inbox, NotCommitted, OutboxError, ReceivedMessage, SetupError, ignore

from .. import servers
from ..clients import wait
from .conftest import Effects, only
from .libraries import DISCONNECTS, LIBRARIES, Handler, Library, SqlAlchemy, new_record
from .scoped import InFlask
from .workers import ConsumerQueue, wait_until

NewQueue = Callable[..., ConsumerQueue]
BOTH_KINDS = ("psycopg_function", "asyncpg")


@pytest.fixture
def new_queue(sqs: Any, monkeypatch: pytest.MonkeyPatch) -> Iterator[NewQueue]:
    monkeypatch.setattr("outbox_client._inbox.worker.queue._WAIT_SECONDS", 1)
    monkeypatch.setattr("outbox_client._inbox.worker.exit._N_CHECKS", 0)  # It would end pytest while a later test waits for a thread.
    with ExitStack() as queues:
        yield lambda visibility=600, **options: queues.enter_context(closing(ConsumerQueue(sqs, visibility=visibility, **options)))


@contextmanager
def stop_after(script: Callable[[], object]) -> Generator[threading.Event]:
    """The worker runs in the main thread, and the test's steps beside it."""
    stop = threading.Event()
    with ThreadPoolExecutor(1) as thread:
        steps = thread.submit(script)
        steps.add_done_callback(lambda _: stop.set())
        yield stop
        steps.result()


def work_until(
    is_done: Callable[[], object], library: Library, queue: ConsumerQueue, handler: Handler | None = None, **options: Any
) -> None:
    with stop_after(lambda: wait_until(is_done)) as stop:
        wait(library.inbox().work(queue.url, library.native(handler or library.write_body), stop=stop, **options))


async def sleep(library: Library, seconds: float) -> None:
    await asyncio.sleep(seconds) if library.is_async else time.sleep(seconds)


class Watched:
    """A client that counts its calls, and answers some with a fault."""

    def __init__(self, sqs: Any, **faults: list[Any]) -> None:
        self.calls, self._sqs, self._faults = Counter[str](), sqs, faults

    def __getattr__(self, name: str) -> Any:
        def call(**request: Any) -> Any:
            self.calls[name] += 1
            fault = self._faults[name].pop() if self._faults.get(name) else None
            if isinstance(fault, Exception):
                raise fault
            if fault:
                first, *others = request["Entries"]
                if others:
                    getattr(self._sqs, name)(**request | {"Entries": others})
                return {"Failed": [{"Id": first["Id"], "Code": fault, "SenderFault": False}]}
            return getattr(self._sqs, name)(**request)

        return call


def refusal(status: int, code: str) -> Any:
    return ClientError({"Error": {"Code": code}, "ResponseMetadata": {"HTTPStatusCode": status}}, "Call")


def test_it_deletes_what_is_done_or_ignored_and_keeps_what_fails(library: Library, new_queue: NewQueue, effects: Effects) -> None:
    queue, good = new_queue(), list("abcdefghijkl")
    queue.send("bad'", *good)
    queue.send("viewed", message_type="order.viewed.v1")
    queue.send("new", message_type="order.placed.v2")
    handlers = {"order.placed.v1": library.native(library.write_body), "order.viewed.v1": ignore}
    with stop_after(lambda: wait_until(lambda: queue.counts() == (0, 2))) as stop:
        wait(library.inbox().work(queue.url, handlers, stop=stop))
    assert (effects(), queue.counts()) == (good, (0, 2))


@only(*BOTH_KINDS)
def test_four_handlers_run_at_once_and_a_backlog_takes_few_calls(library: Library, new_queue: NewQueue, sqs: Any) -> None:
    async def handler(*_: object) -> None:
        running.append(None)
        peaks.append(len(running))
        await sleep(library, 0.05)
        running.pop()

    queue, client, running, peaks = new_queue(), Watched(sqs), list[None](), list[int]()
    queue.send(*"a" * 100)
    work_until(queue.is_empty, library, queue, handler, sqs=client)
    assert (len(peaks), max(peaks)) == (100, 4)
    assert client.calls.total() <= 40


@only(*BOTH_KINDS)
def test_messages_that_run_or_wait_stay_invisible_and_get_their_whole_timeout(library: Library, new_queue: NewQueue, sqs: Any) -> None:
    queue = new_queue(visibility=4, deliveries=1)
    queue.send("quick", "quick", "quick", *"abc")  # After quick ones, it receives ahead.

    def poll_beside() -> bool:
        """It would move a visible message to the dead-letter queue."""
        if not queue.counts()[0]:
            has_all.set()
        return has_all.is_set() and not sqs.receive_message(QueueUrl=queue.url).get("Messages") and queue.is_empty()

    async def handler(_: object, message: ReceivedMessage) -> None:
        if message.text() != "quick":
            started.append(None)
            await sleep(library, 2.5)

    started, has_all = list[None](), threading.Event()
    work_until(poll_beside, library, queue, handler, concurrency=1, timeout=timedelta(seconds=5))
    assert (len(started), queue.dead_bodies()) == (3, [])


@only("psycopg_function")
def test_messages_that_wait_behind_a_slow_handler_go_back_to_the_queue(library: Library, new_queue: NewQueue, sqs: Any) -> None:
    class Counting(Watched):
        def receive_message(self, **request: Any) -> Any:
            reply = sqs.receive_message(**request)
            received.extend(reply.get("Messages", []))
            return reply

    async def handler(*_: object) -> None:
        started.append(None)
        if len(started) < len(received) and not stop.is_set():
            wait_until(lambda: queue.counts() == (40 - len(started), 1))
            stop.set()

    queue, received, started, stop = new_queue(visibility=8), list[Any](), list[None](), threading.Event()
    queue.send(*"a" * 40)
    with ThreadPoolExecutor(1) as thread, ExitStack() as afterwards:
        afterwards.callback(stop.set)
        thread.submit(library.inbox().work, queue.url, library.native(handler), concurrency=1, sqs=Counting(sqs), stop=stop).result(50)
    assert len(received) > len(started)


@only("psycopg_function")
@pytest.mark.parametrize(("count", "expected"), [(3, "ffaabbcc"), (4, "ffccbbaa")])
def test_after_a_fresh_message_a_new_worker_still_runs_each_suspect_alone(
    library: Library, new_queue: NewQueue, sqs: Any, count: int, expected: str
) -> None:
    class Redelivering(Watched):
        def receive_message(self, **request: Any) -> Any:
            reply = sqs.receive_message(**request)
            for record in reply.get("Messages", []):
                record["Attributes"]["ApproximateReceiveCount"] = "1" if record["Body"] == "f" else str(count)
            return reply

    async def handler(_: object, message: ReceivedMessage) -> None:
        steps.append(message.text())
        wait_until(lambda: queue.counts()[0] == 0)
        time.sleep(0.2)
        steps.append(message.text())

    queue, steps = new_queue(), list[str]()
    queue.send(*"fabc")
    work_until(queue.is_empty, library, queue, handler, sqs=Redelivering(sqs))
    assert "".join(steps) == expected


@only(*BOTH_KINDS)
def test_a_bad_message_takes_none_of_its_fifo_group_to_the_dead_letter_queue(library: Library, new_queue: NewQueue, owner: Any) -> None:
    queue = new_queue(visibility=2, is_fifo=True, deliveries=2)
    queue.send("a1", "bad'", "a2", "a3", group="a")
    queue.send("b1", "b2", group="b")
    work_until(queue.is_empty, library, queue, on_dead="continue")
    names = [row["name"] for row in owner.execute("SELECT name FROM effect ORDER BY xmin::text::bigint")]
    assert (names[-2:], len(names), queue.dead_bodies()) == (["a2", "a3"], 5, ["bad'"])


@only("psycopg", "asyncpg", "django")
def test_sigterm_finishes_what_runs_and_returns_the_rest(library: Library, new_queue: NewQueue, effects: Effects) -> None:
    async def handler(tx: Any, message: ReceivedMessage) -> None:
        os.kill(os.getpid(), signal.SIGTERM)
        await sleep(library, 0.5)
        await library.write_body(tx, message)

    def own_handler(number: int, _: object) -> None:
        seen.append(number)

    queue, seen = new_queue(), list[int]()
    queue.send(*"aaaaa")
    before = signal.signal(signal.SIGTERM, own_handler)
    try:
        wait(library.inbox().work(queue.url, library.native(handler), concurrency=1))
    finally:
        after = signal.signal(signal.SIGTERM, before)
    assert (effects(), queue.counts(), seen, after) == (["a"], (4, 0), [signal.SIGTERM], own_handler)


@only("asyncpg")
def test_a_cancellation_finishes_what_runs(library: Library, new_queue: NewQueue, effects: Effects) -> None:
    async def main() -> None:
        async def handler(tx: Any, message: ReceivedMessage) -> None:
            worker.cancel()
            await asyncio.sleep(0.3)
            await library.write_body(tx, message)

        worker: asyncio.Task[None] = asyncio.create_task(library.inbox().work(queue.url, handler, concurrency=1))
        await worker

    queue = new_queue()
    queue.send(*"aaa")
    with pytest.raises(asyncio.CancelledError):
        wait(main())
    assert (effects(), queue.counts()) == (["a"], (2, 0))


@only("psycopg")
def test_a_stop_off_the_main_thread_returns_what_its_last_poll_brings(
    library: Library, new_queue: NewQueue, sqs: Any, effects: Effects
) -> None:
    class Late(Watched):
        def receive_message(self, **request: Any) -> Any:
            stop.set()
            time.sleep(0.5)
            return sqs.receive_message(**request)

    queue, stop = new_queue(), threading.Event()
    queue.send("a", "b")
    with ThreadPoolExecutor(1) as thread:
        thread.submit(library.inbox().work, queue.url, library.native(library.write_body), sqs=Late(sqs), stop=stop).result(60)
    assert (effects(), queue.counts()) == ([], (2, 0))


@only("psycopg_function", "psycopg2", "django", "asyncpg", "sqlalchemy_psycopg_async")
def test_a_hung_handler_ends_the_worker_which_returns_its_other_messages(
    library: Library, new_queue: NewQueue, effects: Effects, owner: Any
) -> None:
    async def handler(tx: Any, message: ReceivedMessage) -> None:
        await library.write_body(tx, message)
        if message.text() == "hang":
            await asyncio.sleep(600) if library.is_async else release.wait(60)

    queue, release = new_queue(), threading.Event()
    queue.send("a", "hang", "b", "c")
    consumer = queue.url.rpartition("/")[2]  # An earlier test's hung thread may still record its failure.
    with pytest.raises(NotCommitted, match="still running"):
        wait(library.inbox(consumer).work(queue.url, library.native(handler), concurrency=1, timeout=timedelta(seconds=2)))
    release.set()
    assert (effects(), queue.counts()) == (["a"], (2, 1))
    failing = owner.execute("SELECT error_type FROM outbox.failing WHERE consumer = %s", [consumer])
    assert failing.fetchall() == [{"error_type": "out_of_time"}]


@only("psycopg_function")
def test_a_connection_that_never_opens_is_an_outage(library: Library, new_queue: NewQueue, monkeypatch: pytest.MonkeyPatch) -> None:
    def connect() -> Any:
        if not opened:
            opened.append(library.database())
            return opened[0]
        return release.wait(60)

    monkeypatch.setattr("outbox_client._inbox.worker.supervisor._OUTAGE_GRACE_SECONDS", 2)
    queue, opened, release = new_queue(), list[Any](), threading.Event()
    queue.send("a")
    with pytest.raises(OutboxError, match="unavailable for longer"):
        Inbox(connect, "billing").work(queue.url, lambda tx, _: tx.execute(DISCONNECTS), timeout=timedelta(seconds=2))
    release.set()
    assert queue.counts() == (1, 0)


@only("sqlalchemy_psycopg")
@pytest.mark.parametrize(("has_traffic", "seconds"), [(True, 5), (False, 600)], ids=["beside others", "alone"])
def test_a_checkout_that_hangs_ends_the_worker(
    library: SqlAlchemy, new_queue: NewQueue, monkeypatch: pytest.MonkeyPatch, has_traffic: bool, seconds: int
) -> None:
    def hang_once(*_: object) -> None:
        if is_silent.is_set():
            is_silent.clear()
            release.wait(120)

    def script() -> None:
        wait_until(queue.is_empty)
        is_silent.set()
        queue.send("held")
        for _ in range(300):
            if release.wait(0.2):
                break
            if has_traffic:
                queue.send("other")

    monkeypatch.setattr("outbox_client._inbox.worker.supervisor._CHECKOUT_SECONDS", 3)
    queue, is_silent, release = new_queue(), threading.Event(), threading.Event()
    queue.send("first")
    sqlalchemy.event.listen(library.engine, "checkout", hang_once)
    with stop_after(script) as stop, ExitStack() as afterwards, pytest.raises(OutboxError, match="unavailable for longer"):
        afterwards.callback(release.set)
        library.inbox(keep=None).work(queue.url, lambda *_: None, timeout=timedelta(seconds=seconds), stop=stop)
    assert queue.counts()[1] == 0


@only("psycopg", "psycopg2", "asyncpg", "sqlalchemy_psycopg", "django")
def test_a_pool_that_is_too_small_fails_no_message(name: str, library: Library, new_queue: NewQueue, effects: Effects) -> None:
    async def handler(tx: Any, message: ReceivedMessage) -> None:
        await sleep(library, 0.6)
        await library.write_body(tx, message)

    connection: Any = django.db.connections[library.database] if name == "django" else None
    if connection:
        connection.settings_dict["OPTIONS"]["pool"] = {"min_size": 3}
    queue = new_queue()
    queue.send(*"a" * 20)
    work_until(queue.is_empty, library, queue, handler, concurrency=20, timeout=timedelta(seconds=3))
    if connection:
        connection.close_pool()
    assert effects() == ["a"] * 20


@only("psycopg_function", "asyncpg_function", "sqlalchemy_psycopg2", "django")
@pytest.mark.parametrize("outage", ["NOLOGIN", "SET default_transaction_read_only = on"])
def test_an_outage_uses_up_no_delivery(
    name: str, outage: str, owner: Any, owner_url: str, new_queue: NewQueue, effects: Effects, caplog: pytest.LogCaptureFixture
) -> None:
    def switch(change: str) -> None:
        owner.execute(f"ALTER ROLE {login} {change}")
        owner.execute("SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity WHERE usename = %s", [login])

    def script() -> None:
        time.sleep(1)
        assert queue.counts() == (1, 0), "it has received before it could reach the database"
        switch(end)
        wait_until(queue.is_empty)
        switch(outage)
        caplog.clear()
        queue.send("b")
        wait_until(lambda: queue.counts() == (0, 1) and caplog.records)
        time.sleep(2)  # It has logged the failure, and its open polls end.
        queue.send("c")
        time.sleep(2.5)
        assert queue.counts() == (1, 1)
        switch(end)
        wait_until(queue.is_empty)

    queue, end = new_queue(visibility=4, deliveries=1), "LOGIN" if outage == "NOLOGIN" else "RESET ALL"
    queue.send("a")
    with servers.login(owner_url, "outbox_consumer") as url, closing(LIBRARIES[name](url, False)) as library:
        login = urlsplit(url).username
        switch(outage)
        with stop_after(script) as stop:
            wait(library.inbox().work(queue.url, library.native(library.write_body), stop=stop))
    assert (effects(), queue.dead_bodies()) == (["a", "b", "c"], [])


@only(*BOTH_KINDS)
def test_a_message_that_always_kills_its_connection_is_no_outage(
    library: Library, new_queue: NewQueue, effects: Effects, owner: Any
) -> None:
    async def handler(tx: Any, message: ReceivedMessage) -> None:
        tries[message.text()] += 1
        if message.text() == "always" or tries[message.text()] == 1:
            await library.execute(tx, DISCONNECTS)
        await library.write_body(tx, message)

    queue, tries = new_queue(), Counter[str]()
    queue.send("always", "once")
    work_until(lambda: tries.total() == 5 and queue.counts() == (0, 1), library, queue, handler)
    assert (effects(), tries) == (["once"], {"always": 3, "once": 2})
    assert owner.execute("SELECT n_failures FROM outbox.inbox_failure").fetchall() == [{"n_failures": 1}]


@only("psycopg")
def test_it_retries_failed_requests_and_entries(library: Library, new_queue: NewQueue, sqs: Any, caplog: pytest.LogCaptureFixture) -> None:
    def passing() -> list[Any]:
        return [EndpointConnectionError(endpoint_url="https://s3cret@127.0.0.1"), refusal(403, "RequestThrottled")]

    client = Watched(
        sqs,
        get_queue_attributes=passing(),
        receive_message=[refusal(500, "InternalError"), *passing()],
        delete_message_batch=["InternalError", *passing()],
        change_message_visibility_batch=["InternalError", refusal(503, "ServiceUnavailable")],
    )
    queue = new_queue(visibility=6, deliveries=1)
    queue.send("a", "b")
    work_until(queue.is_empty, library, queue, lambda *_: sleep(library, 7), sqs=client)
    assert (queue.dead_bodies(), caplog.text.count("a request to SQS failed"), "s3cret" in caplog.text) == ([], 10, False)


@only(*BOTH_KINDS)
def test_a_wrong_setup_raises(name: str, library: Library, new_queue: NewQueue, sqs: Any, empty_url: str) -> None:
    queue, handler = new_queue(), library.native(library.write_body)
    queue.send("a")
    with pytest.raises(ClientError, match="does not exist"):
        wait(library.inbox().work(f"{queue.url}-missing", handler))
    with closing(LIBRARIES[name](empty_url, False)) as other, pytest.raises(SetupError, match="schema is missing"):
        wait(other.inbox().work(queue.url, handler))
    wrong: list[Any] = [{"concurrency": 0}, {"timeout": 20}, {"on_dead": "go on"}]
    for options in wrong:
        with pytest.raises(ValueError, match=next(iter(options))):
            wait(library.inbox().work(queue.url, handler, **options))
    if not library.is_async:
        with pytest.raises(TypeError, match="AsyncInbox"):
            library.inbox().work(queue.url, {"order.placed.v1": library.write_body})
    assert queue.counts() == (1, 0)
    for call in ("receive_message", "delete_message_batch"):
        with pytest.raises(ClientError, match="AccessDenied"):
            wait(library.inbox().work(queue.url, handler, sqs=Watched(sqs, **{call: [refusal(403, "AccessDenied")] * 9})))


@only("psycopg_function")
def test_a_mistake_in_the_program_is_no_outage(library: Library, new_queue: NewQueue) -> None:
    queue, settings = new_queue(), dict[str, Any]()
    with pytest.raises(KeyError, match="DATABASE_URL"):
        Inbox(lambda: settings["DATABASE_URL"], "billing").work(queue.url, print)
    with pytest.raises(AttributeError, match="get_queue_attributes"):
        library.inbox().work(queue.url, print, sqs=boto3.resource("sqs", endpoint_url=os.environ["AWS_ENDPOINT_URL"]))


@only("psycopg_function")
def test_a_fifo_queues_url_may_end_in_a_line_break(library: Library, new_queue: NewQueue, sqs: Any) -> None:
    def handler(*_: object) -> None:
        counts.append(queue.counts())
        stop.set()

    queue, counts, stop = new_queue(is_fifo=True, deliveries=None), list[tuple[int, int]](), threading.Event()
    queue.send("first", "second")
    library.inbox().work(f"{queue.url}\n", handler, sqs=sqs, stop=stop)
    assert counts == [(1, 1)]


@only(*BOTH_KINDS)
def test_it_fetches_large_bodies_and_cleans_the_inbox(library: Library, new_queue: NewQueue, owner: Any, effects: Effects) -> None:
    s3, bucket, queue = (
        boto3.client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"]),
        servers.scratch_name().replace("_", "-"),
        new_queue(),
    )
    owner.execute("TRUNCATE outbox.inbox")
    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="key", Body=b"large")
    queue.send(json.dumps(["pointer", {"s3BucketName": bucket, "s3Key": "key"}]), ExtendedPayloadSize="5")
    inbox = library.inbox(s3=s3, bucket=bucket, keep=timedelta(microseconds=1))
    with stop_after(lambda: wait_until(queue.is_empty)) as stop:
        wait(inbox.work(queue.url, library.native(library.write_body), stop=stop))
    s3.delete_object(Bucket=bucket, Key="key")
    s3.delete_bucket(Bucket=bucket)
    assert (effects(), owner.execute("TABLE outbox.inbox").fetchall()) == (["large"], [])


@only("flask")
def test_each_message_gets_a_flask_app_context_of_its_own(library: InFlask, new_queue: NewQueue, effects: Effects) -> None:
    async def handler(scoped: Any, message: ReceivedMessage) -> None:
        flask.g.name = message.text()
        all_have_begun.wait(30)
        await library.write(scoped, flask.g.name)

    queue, all_have_begun = new_queue(), threading.Barrier(3)
    queue.send(*"abc")
    with library.app.app_context(), stop_after(lambda: wait_until(queue.is_empty)) as stop:
        Inbox(library.database, "billing").work(queue.url, library.native(handler), stop=stop)
    assert effects() == ["a", "b", "c"]


@only("django")
def test_djangos_threads_keep_their_connections_until_the_end(library: Library, new_queue: NewQueue) -> None:
    queue, used = new_queue(), list[Any]()
    queue.send(*"aaa")
    with stop_after(lambda: wait_until(queue.is_empty)) as stop:
        library.inbox().work(queue.url, lambda _: used.append(django.db.connections[library.database].connection), concurrency=1, stop=stop)
    assert (len(used), len(set(used)), bool(used[0].closed)) == (3, 1, True)
    assert library.handle(library.inbox(), new_record()) == "handled"
