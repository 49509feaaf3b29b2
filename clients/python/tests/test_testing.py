"""The test helpers, alone and with the fixture that runs a real relay."""

import os
from contextlib import closing, suppress
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any
from unittest.mock import ANY
from uuid import UUID

import pytest
from outbox_relay import Relay

from outbox_client import NotInTransaction, Outbox, message_id_for
from outbox_client.testing import assert_enqueued, assert_not_enqueued, clear, enqueued

from .clients import CLIENTS, Client, Undo
from .queues import Queue

LATER = datetime(2099, 1, 2, 3, 4, 5, 678901, tzinfo=UTC)
outbox = Outbox()


@pytest.fixture
def placed(owner: Any) -> Any:
    payload = {"id": UUID(int=7), "total": Decimal("1.50"), "lines": [{"sku": "a", "n": 2}]}
    with outbox.transaction(owner):
        outbox.enqueue(owner, "orders", "placed", payload, message_group=7, headers={"a": "x", "b": 1}, available_at=LATER)
        outbox.enqueue(owner, "files", "stored", b"\x00\xff")
    return owner


@pytest.fixture
def outbox_relay_config(owner_url: str, owner_connection: Any, queue: Queue) -> Relay:
    relay = Relay(database_url=owner_url, endpoint_url=os.environ["AWS_ENDPOINT_URL"], destinations={"orders": queue.url})
    relay.reset()
    clear(owner_connection)
    return relay


def test_the_helpers_follow_the_tests_open_transaction(owners_client: Client, placed: Any) -> None:
    with suppress(Undo), owners_client.transaction():
        assert len(owners_client.helper("enqueued")) == 2
        owners_client.helper("clear")
        with suppress(Undo), owners_client.savepoint():
            owners_client.call("enqueue", "orders", "undone", {})
            owners_client.helper("assert_enqueued", "orders", "undone")
            with pytest.raises(AssertionError):
                owners_client.helper("assert_not_enqueued", "orders")
            raise Undo
        owners_client.helper("assert_not_enqueued")
        with pytest.raises(AssertionError, match="The outbox is empty"):
            owners_client.helper("assert_enqueued")
        raise Undo
    assert len(enqueued(placed)) == 2


@pytest.mark.parametrize(
    ("fields", "types"),
    [
        ({}, ["placed", "stored"]),
        ({"destination": "files"}, ["stored"]),
        ({"payload": {"id": UUID(int=7), "total": Decimal("1.50")}}, ["placed"]),
        ({"payload": {"lines": [{"n": ANY}]}}, ["placed"]),
        ({"payload": {"lines": []}}, []),
        ({"payload": {"id": UUID(int=8)}}, []),
        ({"payload": {"missing": None}}, []),
        ({"payload": b"\x00\xff"}, ["stored"]),
        ({"message_group": 7, "headers": {"b": 1}, "available_at": LATER}, ["placed"]),
        ({"message_group": None}, ["stored"]),
        ({"message_group": "None"}, []),
    ],
)
def test_messages_are_matched_by_their_fields(placed: Any, fields: dict[str, Any], types: list[str]) -> None:
    assert [message.message_type for message in enqueued(placed, **fields)] == types


@pytest.mark.parametrize("more", [{}, {"priority": 1}])
def test_args_and_kwargs_match_a_task_of_djangos_recipe(owner: Any, more: dict[str, int]) -> None:
    with outbox.transaction(owner):
        outbox.enqueue(owner, "default", "task", {"args": [UUID(int=7)], "kwargs": {"to": "Zoë", "copy": True}, **more})
    task = assert_enqueued(owner, args=[UUID(int=7)], kwargs={"to": ANY})
    assert (task.args, task.kwargs) == ([str(UUID(int=7))], {"to": "Zoë", "copy": True})
    assert_not_enqueued(owner, args=[])
    with pytest.raises(AssertionError, match="found 1"):
        assert_not_enqueued(owner, kwargs={"to": "Zoë"})


@pytest.mark.parametrize(
    "payload", [{"args": []}, {"args": 1, "kwargs": {}}, {"args": [], "kwargs": []}, [1], "text", b"\xff", '{"args": [NaN], "kwargs": {}}']
)
def test_args_and_kwargs_pass_over_a_message_that_is_no_task(owner: Any, payload: object) -> None:
    with outbox.transaction(owner):
        outbox.enqueue(owner, "orders", "placed", payload, content_type="text/plain" if isinstance(payload, str) else None)
    assert enqueued(owner, args=ANY) == enqueued(owner, kwargs={}) == []


def test_a_failure_lists_what_is_there(placed: Any) -> None:
    with pytest.raises(AssertionError, match=r"(?s)found 0.*orders placed .*message_group='7'.*files stored"):
        assert_enqueued(placed, "orders", message_group=8)
    with pytest.raises(AssertionError, match="found 2"):
        assert_enqueued(placed)


@pytest.mark.parametrize("name", ["psycopg", "asyncpg"])
def test_a_producers_login_needs_a_transaction_because_it_sees_nothing_else(name: str, producer_url: str) -> None:
    with closing(CLIENTS[name](producer_url, False)) as client, pytest.raises(NotInTransaction):
        client.helper("assert_not_enqueued")


def test_a_misspelt_field_is_an_error(placed: Any) -> None:
    misspelt: dict[str, Any] = {"group": 7}
    with pytest.raises(TypeError, match="no field group"):
        assert_not_enqueued(placed, **misspelt)


@pytest.mark.parametrize("run", [1, 2])
def test_a_reused_database_sends_the_same_event_again(run: int, outbox_relay: Relay, owner_connection: Any, queue: Queue) -> None:
    connection = owner_connection
    assert_not_enqueued(connection)
    with outbox.transaction(connection):
        id = outbox.enqueue(connection, "orders", "placed", "1", message_id=message_id_for("placed", 1))
    outbox_relay.drain()
    assert queue.bodies() == ["1"]
    assert_enqueued(connection, "orders", "placed")
    with outbox.transaction(connection):
        assert [outbox.cancel(connection, id), outbox.reschedule(connection, id, available_at=LATER)] == ["too_late", "too_late"]


def test_reset_keeps_sent_messages(outbox_relay_config: Relay, owner: Any) -> None:
    with outbox.transaction(owner):
        outbox.enqueue(owner, "orders", "placed", {})
    outbox_relay_config.drain()
    outbox_relay_config.reset()
    assert_enqueued(owner)
