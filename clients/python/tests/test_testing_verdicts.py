"""A test helper never passes wrongly."""

import re
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any
from unittest.mock import ANY
from uuid import UUID

import pytest
from dirty_equals import IsDatetime, IsInt, IsPartialDict, IsStr, IsUUID
from django.test import TestCase
from hamcrest import greater_than, has_entries, instance_of, match_equality, starts_with

from outbox_client import NotInTransaction, Outbox
from outbox_client.testing import assert_enqueued, assert_not_enqueued

from .clients import CLIENTS, DjangoClient, wait
from .queues import Queue

ID, AT = UUID(int=0xABC), datetime(2030, 1, 2, tzinfo=UTC)


@dataclass
class Line:
    n: Any


def enqueue(owner: Any, payload: object, **options: Any) -> None:
    with owner.transaction():
        Outbox().enqueue(owner, "orders", "placed", payload, **options)


@pytest.mark.parametrize(
    ("value", "matching", "other"),
    [
        (0.1 + 0.2, pytest.approx(0.3), pytest.approx(0.4)),
        (7, IsInt, IsStr),
        (7, greater_than(6), greater_than(7)),
        ("abc", match_equality(starts_with("a")), starts_with("b")),
        ("abc", re.compile("b"), re.compile("^b")),
        (ID, IsUUID, IsInt()),
        (AT, IsDatetime(iso_string=True), None),
        ("2030-01-02T00:00:00Z", AT, AT.replace(year=2031)),
        ("00:00:00Z", AT.timetz(), AT.timetz().replace(hour=1)),
        ("PT1M30.5S", timedelta(seconds=90.5), timedelta(seconds=90)),
        ("-P1Y2D", timedelta(days=-367), timedelta(days=367)),
        (Decimal("1.50"), Decimal("1.5"), Decimal(2)),
        (Line(2), Line(ANY), Line(IsStr())),
        (Line(2), IsPartialDict(n=2), has_entries(n=3)),
        (1, 1.0, True),
        ({True: 1}, {True: 1}, {False: 1}),
    ],
    ids=lambda it: type(it).__name__,
)
def test_a_matcher_is_understood_at_any_depth(owner: Any, value: object, matching: object, other: object) -> None:
    enqueue(owner, {"a": [value]})
    assert_enqueued(owner, payload={"a": [matching]})
    assert_not_enqueued(owner, payload={"a": [other]})


@pytest.mark.parametrize(
    "wanted",
    [
        lambda _: True,
        str,
        {1},
        b"x",
        object(),
        Path("x"),
        {re.compile("a"): 1},
        pytest.approx(Decimal(1)),
        IsDatetime,
        IsPartialDict(id=ID),
        has_entries(id=ID),
        instance_of(UUID),
    ],
    ids=lambda it: type(it).__name__,
)
def test_a_value_that_could_never_match_is_refused(owner: Any, wanted: object) -> None:
    enqueue(owner, {"a": ["x"]})
    with pytest.raises(TypeError):
        assert_not_enqueued(owner, payload={"a": [wanted]})


def test_the_other_fields_take_matchers_or_refuse_them(owner: Any) -> None:
    enqueue(owner, {"a": 1}, message_id=ID, message_group=7)
    matching: dict[str, Any] = {"destination": starts_with("o"), "message_type": re.compile("^pl"), "message_group": ANY}
    assert_enqueued(owner, message_id=str(ID).upper(), payload=re.compile('"a":1'), **matching)
    refused: list[dict[str, Any]] = [
        {"message_type": {"a": 1}},
        {"message_id": "7"},
        {"message_id": IsStr()},
        {"available_at": datetime(2030, 1, 2)},
        {"message_group": IsInt()},
        {"message_group": greater_than(1)},
    ]
    for fields in refused:
        with pytest.raises(TypeError):
            assert_not_enqueued(owner, **fields)


def test_a_message_with_only_the_transaction_of_djangos_test_case_fails(owner_url: str, owner: Any, queue: Queue) -> None:
    with closing(DjangoClient(owner_url, False)) as client, client.configured(wake_queue_url=queue.url):
        case: Any = type("Case", (TestCase,), {"databases": {client.alias}})
        atomics = case._enter_atomics()
        client.connection.on_commit(print)
        with case.captureOnCommitCallbacks(using=client.alias) as hooks, client.transaction():
            client.call("enqueue", "orders", "inside", {})
        assert len(hooks) == 1 and print not in hooks
        client.call("enqueue", "orders", "outside", {})
        client.helper("assert_enqueued", "orders", "inside")
        for helper in ("assert_enqueued", "enqueued"):
            with pytest.raises(AssertionError, match="only the test's own transaction"):
                client.helper(helper, "orders", "outside")
        case._rollback_atomics(atomics)


@pytest.mark.parametrize("name", ["sqlalchemy_session", "sqlalchemy_async_session"])
def test_a_message_after_a_helper_that_commits_fails(name: str, owner_url: str, owner: Any) -> None:
    with closing(CLIENTS[name](owner_url, False)) as client:
        client.execute("CREATE TEMPORARY TABLE person AS SELECT 1")
        wait(client.connection.commit())
        client.execute("SELECT * FROM person")
        client.call("enqueue", "people", "created", {})
        with pytest.raises(AssertionError, match="committed its changes before"):
            client.helper("assert_enqueued")
        client.execute("INSERT INTO person VALUES (2)")  # Now the first commit looks like a fixture's.
        client.helper("assert_enqueued")


def test_a_producers_login_cannot_deny_a_message_after_the_commit(producer_url: str, owner: Any) -> None:
    with closing(CLIENTS["sqlalchemy_session"](producer_url, False)) as client:
        with client.transaction():
            client.call("enqueue", "orders", "t", {})
        with pytest.raises(NotInTransaction, match="sees only"):
            client.helper("assert_not_enqueued")
