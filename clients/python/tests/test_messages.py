"""Python's values as arguments."""

import enum
import pickle
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

import psycopg
import pydantic
import pytest

from outbox_client import Message, MessageRefused, Outbox, SetupError, UnreadableMessage, install_sql, message_id_for
from outbox_client.testing import assert_enqueued

from . import servers
from .cases import each_case
from .clients import CLIENTS

outbox = Outbox()


class Colour(enum.Enum):
    RED = "red"


class Event(str, enum.Enum):  # noqa: UP042 (unlike a StrEnum, it prints its name)
    PLACED = "placed"


@dataclass
class Line:
    price: Decimal
    colour: Colour


class Customer(pydantic.BaseModel):
    born: date


def test_common_objects_become_json(owner: Any) -> None:
    payload = [UUID(int=1), datetime(2030, 1, 2, tzinfo=UTC), Line(Decimal("1.10"), Colour.RED), Customer(born=date(2000, 1, 2))]
    with outbox.transaction(owner):
        outbox.enqueue(owner, "orders", "t", [*payload, "é\uffff"])
    assert assert_enqueued(owner).body.decode() == (
        '["00000000-0000-0000-0000-000000000001","2030-01-02T00:00:00+00:00",{"price":"1.10","colour":"red"},{"born":"2000-01-02"},"é\\uffff"]'
    )


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("payload", {"n": float("nan")}),
        ("payload", {"n": object()}),
        ("payload", "\ud800"),
        ("payload", ["\ud800"]),
        ("available_at", datetime(2030, 1, 2)),
        ("available_at", "tomorrow"),
        ("destination", 7),
        ("payload", "a\0b"),
        ("message_group", b"7"),
        ("message_group", True),
        ("correlation_id", 1.5),
        ("headers", ["a"]),
        ("headers", {"a": "\0"}),
        ("headers", {"\ud800": "a"}),
        ("headers", {"a": float("inf")}),
    ],
    ids=ascii,
)
def test_a_value_that_postgres_cannot_take_is_refused(owner: Any, field: str, value: object) -> None:
    fields: dict[str, Any] = {"destination": "orders", "message_type": "t", "payload": {}, field: value}
    with pytest.raises(MessageRefused) as refused, outbox.transaction(owner):
        outbox.enqueue(owner, **fields)
    assert refused.value.field == field
    with pytest.raises(MessageRefused, match=rf"messages\[1\]\.{field}") as refused, outbox.transaction(owner):
        outbox.enqueue_many(owner, [Message("orders", "t", {}), Message(**fields)])
    assert refused.value.field == field


@pytest.mark.parametrize("message_id", [3, "order-3"])
def test_a_message_id_that_is_no_uuid_points_to_message_id_for(owner: Any, message_id: Any) -> None:
    calls: list[Callable[[], object]] = [
        lambda: outbox.enqueue(owner, "orders", "t", {}, message_id=message_id),
        lambda: outbox.enqueue_many(owner, [Message("orders", "t", {}, message_id=message_id)]),
        lambda: outbox.cancel(owner, destination="orders", message_id=message_id),
        lambda: outbox.receive(owner, "billing", message_id),
    ]
    for call in calls:
        with pytest.raises(MessageRefused, match=r"message_id must be a UUID.*message_id_for") as refused, outbox.transaction(owner):
            call()
        assert refused.value.field == "message_id"


def test_a_payload_in_place_of_the_type_is_named_as_a_dict(owner: Any) -> None:
    payload: Any = {"order_id": 3}
    with pytest.raises(MessageRefused, match=r"^message_type must be a str, but is a dict$"):
        outbox.enqueue(owner, "orders", payload, "order.placed.v1")


def test_many_messages_must_be_messages(owner: Any) -> None:
    messages: Any = [{"destination": "orders"}]
    with pytest.raises(TypeError, match=r"messages\[0\] must be a Message"):
        outbox.enqueue_many(owner, messages)


def test_an_enum_stands_for_its_value(owner: Any) -> None:
    red: Any = Colour.RED
    assert message_id_for(Event.PLACED, red) == message_id_for("placed", "red")
    with outbox.transaction(owner):
        outbox.enqueue(owner, "orders", Event.PLACED, {}, message_group=red)
    assert assert_enqueued(owner, "orders", "placed", message_group=red).message_group == "red"


@pytest.mark.parametrize("selection", [{}, {"id": UUID(int=1)}, {"message_id": UUID(int=1)}, {"id": 1, "destination": "orders"}])
def test_cancel_needs_exactly_one_way_to_find_the_message(owner: Any, selection: dict[str, Any]) -> None:
    with pytest.raises(TypeError, match="pass either"):
        outbox.cancel(owner, **selection)


def test_a_login_without_the_role_is_told_the_grant(owner_url: str) -> None:
    with servers.login(owner_url) as url, closing(CLIENTS["psycopg"](url, False)) as client:
        with pytest.raises(SetupError, match="GRANT outbox_producer"), client.transaction():
            client.call("enqueue", "orders", "t", {})
        with pytest.raises(SetupError, match="GRANT outbox_consumer"), client.transaction():
            client.call("receive", "billing", UUID(int=1))


def test_a_login_that_the_outbox_does_not_admit_is_told_both_grants(empty_url: str) -> None:
    servers.execute(empty_url, install_sql(schema="The shop"))
    shop = Outbox(schema="The shop")
    with servers.login(empty_url, "outbox_producer", is_admitted=False) as url, psycopg.connect(url, autocommit=True) as connection:
        with pytest.raises(SetupError) as refused, connection.transaction():
            shop.enqueue(connection, "orders", "t", {})
        grants = str(refused.value).partition("the login needs: ")[2]
        assert grants == 'GRANT outbox_producer TO your_login; GRANT USAGE ON SCHEMA "The shop" TO your_login'

        servers.execute(empty_url, grants.replace("your_login", connection.info.user))
        with connection.transaction():
            assert shop.enqueue(connection, "orders", "t", {}) == 1


@each_case("message_ids")
def test_a_message_id_is_derived_as_in_sql(case: Any) -> None:
    assert message_id_for(case["message_type"], case["key"]) == UUID(case["message_id"])


@pytest.mark.parametrize("key", [None, Customer(born=date(2000, 1, 2))])
def test_neither_an_unsaved_rows_id_nor_a_model_is_a_key(key: Any) -> None:
    with pytest.raises(MessageRefused, match=f"is a {type(key).__name__}"):
        message_id_for("order.placed.v1", key)


def test_a_message_does_not_print_its_payload() -> None:
    assert "secret" not in repr(Message("orders", "t", "secret", headers={"token": "secret"}))


@pytest.mark.parametrize("error", [MessageRefused("text", "payload"), UnreadableMessage("text", "body")])
def test_an_error_survives_a_trip_to_another_process(error: Exception) -> None:
    copy = pickle.loads(pickle.dumps(error))
    assert (str(copy), vars(copy)) == ("text", vars(error))
