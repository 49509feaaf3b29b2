"""Which commits wake the relay, with every library and a real queue."""

from collections.abc import Iterator
from contextlib import closing, nullcontext, suppress
from typing import Any

import pytest

from outbox_client import Message, MessageRefused, NotCommitted

from .clients import Client, DjangoClient, Undo, wait
from .queues import Queue


@pytest.fixture
def waking(owners_client: Client, queue: Queue, owner: Any) -> Iterator[Client]:
    with owners_client.configured(wake_queue_url=queue.url):
        yield owners_client


def enqueue(client: Client, payload: str = "{}") -> Any:
    return client.call("enqueue", "orders", "t", payload)


def test_only_the_outermost_commit_wakes(waking: Client, queue: Queue) -> None:
    with waking.transaction():
        with waking.savepoint():
            enqueue(waking)
        with suppress(Undo), waking.savepoint():
            enqueue(waking)
            raise Undo
        assert queue.bodies() == []
    assert queue.bodies() == ["wake"]


def test_a_commit_of_many_messages_wakes(waking: Client, queue: Queue) -> None:
    with waking.transaction():
        waking.call("enqueue_many", [Message("orders", "t", {})] * 2)
    assert queue.bodies() == ["wake"]


def test_a_commit_wakes_the_configured_source(owners_client: Client, queue: Queue, owner: Any) -> None:
    with owners_client.configured(wake_queue_url=queue.url, source="acme"), owners_client.transaction():
        enqueue(owners_client)
    assert queue.bodies() == ['{"source":"acme"}']


def test_a_commit_wakes_each_tenant_that_it_wrote_to_and_an_invalid_name_does_not_fail_it(waking: Client, queue: Queue) -> None:
    def enqueue_for(tenant: str) -> None:
        if isinstance(waking, DjangoClient):
            with waking.configured(source=lambda _: tenant):
                enqueue(waking)
        else:
            wait(waking.outbox.for_source(tenant).enqueue(waking.connection, "orders", "t", "{}"))

    with waking.transaction():
        for tenant in ("acme", "not valid", "globex"):
            enqueue_for(tenant)
        with suppress(Undo), waking.savepoint():
            enqueue_for("undone")
            raise Undo
    assert sorted(queue.bodies()) == ['{"source":"acme"}', '{"source":"globex"}']
    with waking.transaction():
        assert len(waking.helper("enqueued")) == 3


def test_nothing_that_was_rolled_back_wakes(waking: Client, queue: Queue) -> None:
    with suppress(Undo), waking.transaction():
        with waking.savepoint():
            enqueue(waking)
        raise Undo
    with waking.transaction(), suppress(Undo), waking.savepoint():
        with waking.savepoint():
            enqueue(waking)
        raise Undo
    assert queue.bodies() == []


def test_a_failed_commit_does_not_wake(waking: Client, queue: Queue) -> None:
    with pytest.raises(Exception, match="duplicate key"), waking.transaction():
        waking.execute("CREATE TEMPORARY TABLE once (n integer UNIQUE DEFERRABLE INITIALLY DEFERRED)")
        waking.execute("INSERT INTO once VALUES (1), (1)")
        enqueue(waking)
    assert queue.bodies() == []


def test_a_commit_that_postgres_turns_into_a_rollback_does_not_wake(waking: Client, queue: Queue) -> None:
    is_our_block = type(waking) is Client
    with pytest.raises(NotCommitted) if is_our_block else nullcontext(), waking.transaction():
        enqueue(waking)
        with suppress(MessageRefused):
            enqueue(waking, payload="")
    # asyncpg doesn't report to SQLAlchemy that the transaction was aborted.
    assert queue.bodies() == (["wake"] if waking.is_asyncpg and not is_our_block else [])


def test_cancel_and_reschedule_wake_only_if_they_change_something(waking: Client, queue: Queue) -> None:
    with waking.configured(wake_queue_url=""), waking.transaction():
        id = enqueue(waking)
    with waking.transaction():
        waking.call("cancel", 0)
        waking.call("reschedule", 0, available_at=None)
        waking.call("enqueue_many", [])
    assert queue.bodies() == []
    with waking.transaction():
        waking.call("reschedule", id, available_at=None)
    assert queue.bodies() == ["wake"]
    with waking.transaction():
        waking.call("cancel", id)
    assert queue.bodies() == ["wake"]


def test_an_earlier_commit_hook_that_raises_does_not_lose_the_wake(owner_url: str, owner: Any, queue: Queue) -> None:
    def fail() -> None:
        raise Undo

    with (
        closing(DjangoClient(owner_url, False)) as client,
        client.configured(wake_queue_url=queue.url),
        pytest.raises(Undo),
        client.transaction(),
    ):
        client.connection.on_commit(fail)
        enqueue(client)
    assert queue.bodies() == ["wake"]
