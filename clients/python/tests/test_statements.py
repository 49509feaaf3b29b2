"""What each library sends: how often, to which schema, and what its errors show."""

import traceback
from contextlib import closing
from typing import Any
from uuid import uuid4

import pytest
from opentelemetry import trace

from outbox_client import Message, MessageRefused, install_sql, testing

from . import servers
from .clients import CLIENTS, Client
from .proxy import counting_proxy

ODD_SCHEMA = 'My "odd" :name %s {id} $1'


@pytest.fixture(scope="module")
def odd_schema(owner_url: str) -> str:
    servers.execute(owner_url, install_sql(schema=ODD_SCHEMA))
    return ODD_SCHEMA


@pytest.mark.parametrize("name", CLIENTS)
def test_each_call_takes_one_round_trip(name: str, producer_url: str, owner: Any) -> None:
    calls: list[tuple[str, list[object], dict[str, object]]] = [
        ("enqueue", ["orders", "t", {}], {}),
        ("enqueue_many", [[Message("orders", "t", {}, message_group=n) for n in range(5)]], {}),
        ("cancel", [0], {}),
        ("reschedule", [0], {"available_at": None}),
        ("receive", ["billing", uuid4()], {}),
    ]
    with counting_proxy(producer_url) as (url, turns), closing(CLIENTS[name](url, False)) as client, client.transaction():
        for method, args, kwargs in calls:
            client.call(method, *args, **kwargs)  # The first call also carries BEGIN, and asyncpg prepares it.
            before = len(turns)
            client.call(method, *args, **kwargs)
            assert turns[before:] == ["client", "server"], method


@pytest.mark.parametrize("name", CLIENTS)
def test_a_transaction_takes_at_most_one_round_trip_more_than_by_hand(name: str, owner_url: str, owner: Any) -> None:
    with counting_proxy(owner_url) as (url, turns), closing(CLIENTS[name](url, False)) as client:
        for _ in range(2):  # The first also connects, and asyncpg prepares its statements.
            before = len(turns)
            with client.transaction():
                client.execute("DELETE FROM outbox.inbox")
                client.call("enqueue", "orders", "t", {})
        by_hand = ["BEGIN", "DELETE", "SELECT", "COMMIT"]
        assert turns[before:].count("client") <= len(by_hand) + (type(client) is Client)


def test_a_schema_may_have_any_name(owners_client: Client, owner: Any, odd_schema: str) -> None:
    with owners_client.configured(schema=odd_schema), owners_client.transaction():
        id = owners_client.call("enqueue", "orders", "t", {})
    assert testing.enqueued(owner, schema=odd_schema)[-1].id == id
    testing.assert_not_enqueued(owner)


def test_a_refusal_does_not_show_the_payload(owners_client: Client) -> None:
    secret = uuid4().hex
    for ending in ("\0", "\1"):  # The package refuses the first, and Postgres the second.
        with pytest.raises(MessageRefused) as refused, owners_client.transaction():
            owners_client.call("enqueue_many", [Message("orders", "t", secret + ending)])
        assert secret not in "".join(traceback.format_exception(refused.value))


def test_other_errors_stay_the_librarys_own_without_the_payload(owners_client: Client) -> None:
    secret = uuid4().hex
    with pytest.raises(Exception, match="read-only transaction") as failed, owners_client.transaction():
        owners_client.execute("SET TRANSACTION READ ONLY")
        owners_client.call("enqueue", "orders", "t", secret)
    assert not type(failed.value).__module__.startswith("outbox_client")
    assert secret not in "".join(traceback.format_exception(failed.value))


@pytest.mark.parametrize("name", ["psycopg", "psycopg_async", "psycopg2", "asyncpg", "sqlalchemy_connection"])
def test_a_closed_connection_is_reported_as_closed(name: str, producer_url: str) -> None:
    client = CLIENTS[name](producer_url, False)
    client.close()
    with pytest.raises(Exception, match="closed"):
        client.call("enqueue", "orders", "t", {})


def test_the_current_trace_travels_unless_another_is_given(owners_client: Client, owner: Any) -> None:
    context = trace.SpanContext(0xABC, 0xDEF, False, trace.TraceFlags(1), trace.TraceState([("acme", "1")]))
    with trace.use_span(trace.NonRecordingSpan(context)), owners_client.transaction():
        owners_client.call("enqueue", "orders", "t", {})
        owners_client.call("enqueue_many", [Message("orders", "t", {}), Message("orders", "t", {}, traceparent="mine")])
    current = (f"00-{0xABC:032x}-{0xDEF:016x}-01", "acme=1")
    assert [(it.traceparent, it.tracestate) for it in testing.enqueued(owner)] == [current, current, ("mine", None)]
