"""The suite that every library passes, directly and through PgBouncer."""

import json
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any
from uuid import uuid4

import pytest

from outbox_client import Message, MessageIdConflict, MessageRefused, NotInTransaction, SetupError

from .cases import CASES, each_case
from .clients import Client, Undo

LATER = datetime(2099, 1, 2, 3, 4, 5, 678901, tzinfo=UTC)

each_way = pytest.mark.parametrize("way", ["enqueue", "enqueue_many"])


def enqueue(client: Client, way: str = "enqueue", **fields: Any) -> Any:
    fields = CASES["defaults"] | fields
    return client.call("enqueue", **fields) if way == "enqueue" else client.call("enqueue_many", [Message(**fields)])[0]


def column(owner: Any, name: str) -> list[Any]:
    return [row[name] for row in owner.execute(f"SELECT {name} FROM outbox.message ORDER BY id")]


@each_way
@each_case("accepted")
def test_a_message_is_stored(client: Client, owner: Any, case: Any, way: str) -> None:
    with client.transaction():
        id = enqueue(client, way, **case["message"])
    (row,) = owner.execute("SELECT * FROM outbox.message").fetchall()
    expected = case.get("stored", CASES["defaults"] | case["message"]) | {"id": id}
    if isinstance(expected.get("payload"), dict | list):
        row["payload"] = json.loads(row["payload"])
    assert {name: row[name] for name in expected} == expected


@each_way
@each_case("refused")
def test_a_message_is_refused(client: Client, owner: Any, case: Any, way: str) -> None:
    with pytest.raises(MessageRefused) as refused, client.transaction():
        enqueue(client, way, **case["message"])
    if case["field"]:
        assert refused.value.field == case["field"] and case["field"] in str(refused.value)
    assert column(owner, "id") == []


@each_way
@each_case("duplicates")
def test_a_known_message_id(client: Client, owner: Any, case: Any, way: str) -> None:
    with client.transaction():
        first = enqueue(client, way, **case["first"])
    try:
        with client.transaction():
            outcome = "same_id" if enqueue(client, way, **case["second"]) == first else "new_id"
    except MessageIdConflict:
        outcome = "conflict"
    assert outcome == case["outcome"]
    assert len(column(owner, "id")) == (2 if outcome == "new_id" else 1)


def test_a_message_appears_only_with_the_commit(client: Client, owner: Any) -> None:
    with suppress(Undo), client.transaction():
        enqueue(client)
        raise Undo
    with client.transaction():
        id = enqueue(client)
        assert column(owner, "id") == []
    assert column(owner, "id") == [id]


def test_a_savepoint_undoes_only_its_own_messages(client: Client, owner: Any) -> None:
    with client.transaction():
        enqueue(client, message_type="before")
        with suppress(Undo), client.savepoint():
            enqueue(client, message_type="undone")
            raise Undo
        with pytest.raises(MessageRefused), client.savepoint():
            enqueue(client, payload="")
        with client.savepoint():
            enqueue(client, message_type="released")
    assert column(owner, "message_type") == ["before", "released"]


def test_every_call_outside_a_transaction_is_refused(client: Client, owner: Any) -> None:
    with client.transaction():
        id = enqueue(client)
    calls: list[Callable[[], object]] = [
        lambda: enqueue(client),
        lambda: enqueue(client, "enqueue_many"),
        lambda: client.call("cancel", id),
        lambda: client.call("reschedule", id, available_at=LATER),
        lambda: client.call("receive", "billing", uuid4()),
    ]
    with client.autocommit():
        for call in calls:
            with pytest.raises(NotInTransaction):
                call()
    assert column(owner, "available_at") == [None]


def test_ten_thousand_messages_keep_their_order(client: Client, owner: Any) -> None:
    with client.transaction():
        assert client.call("enqueue_many", []) == []
        ids = client.call("enqueue_many", (Message("orders", "t", n) for n in range(10_000)))
    assert column(owner, "id") == ids
    assert column(owner, "payload") == [str(n) for n in range(10_000)]
    owner.execute("TRUNCATE outbox.message")  # Later tests would scan the deleted rows.


def test_one_refused_message_refuses_all_and_is_named(client: Client, owner: Any) -> None:
    with pytest.raises(MessageRefused, match=r"messages\[1\]\.payload"), client.transaction():
        client.call("enqueue_many", [Message("orders", "t", {}), Message("orders", "t", "")])
    assert column(owner, "id") == []


def test_cancel_and_reschedule_find_a_message_by_either_id(client: Client, owner: Any) -> None:
    named: dict[str, Any] = {"destination": "orders", "message_id": uuid4()}
    with client.transaction():
        id = enqueue(client)
        enqueue(client, available_at=LATER, **named)
    with client.transaction():
        assert client.call("reschedule", id, available_at=LATER) == "rescheduled"
        assert client.call("reschedule", available_at=None, **named) == "rescheduled"
    postponed, due = column(owner, "available_at")
    assert postponed == LATER and due != LATER
    with client.transaction():
        assert [client.call("cancel", id), client.call("cancel", **named)] == ["cancelled", "cancelled"]
        assert [client.call("cancel", id), client.call("reschedule", id, available_at=LATER)] == ["not_found", "not_found"]
    assert column(owner, "id") == []


def test_a_message_is_received_once_unless_the_transaction_rolls_back(client: Client, owner: Any) -> None:
    message_id = uuid4()
    with suppress(Undo), client.transaction():
        assert client.call("receive", "billing", message_id) is True
        raise Undo
    for is_first in (True, False):
        with client.transaction():
            assert client.call("receive", "billing", message_id) is is_first


def test_a_producer_can_test_inside_its_open_transaction(client: Client, owner: Any) -> None:
    with client.transaction():
        enqueue(client, message_type="earlier")
    with client.transaction():
        id = enqueue(client, payload={"n": 1})
        assert client.helper("assert_enqueued", "orders", "t", payload={"n": 1}).id == id
        client.helper("assert_not_enqueued", "orders", "earlier")


def test_a_missing_schema_is_explained(client: Client) -> None:
    with client.configured(schema="absent"), pytest.raises(SetupError, match="run the migrations"), client.transaction():
        enqueue(client)
