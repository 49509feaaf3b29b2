"""The span around a message's transaction."""

import sys
from contextlib import suppress
from typing import Any
from uuid import uuid4

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from outbox_client import ReceivedMessage, read_message
from outbox_client.testing import enqueued

from ..project import output_of
from .conftest import only
from .libraries import FAILS_AT_COMMIT, Library, new_record

TRACE, SENDER = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
TRACEPARENT = f"00-{TRACE}-{SENDER}-01"


@pytest.fixture
def spans(monkeypatch: pytest.MonkeyPatch) -> Any:
    exporter, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    monkeypatch.setattr(trace, "get_tracer_provider", lambda: provider)  # A global provider could not be removed.
    return exporter.get_finished_spans


@only("psycopg", "sqlalchemy_asyncpg", "django")
def test_a_message_and_its_duplicate_each_get_a_span(library: Library, spans: Any, owner: Any) -> None:
    inbox, record = library.inbox(), new_record(traceparent=TRACEPARENT)
    for _ in range(2):
        library.handle(inbox, record, lambda tx, _: library.enqueue(tx, "next"))

    first, duplicate = spans()
    for span in (first, duplicate):
        assert (span.name, span.kind, span.status.is_ok) == ("process billing", trace.SpanKind.CONSUMER, True)
        assert (span.context.trace_id, span.parent.span_id) == (int(TRACE, 16), int(SENDER, 16))
        assert span.attributes == {
            "messaging.system": "aws_sqs",
            "messaging.operation.name": "process",
            "messaging.operation.type": "process",
            "messaging.consumer.group.name": "billing",
            "messaging.message.id": str(read_message(record).message_id),
        }
    assert [it.traceparent for it in enqueued(owner)] == [f"00-{TRACE}-{first.context.span_id:016x}-01"]


@only("psycopg", "sqlalchemy_asyncpg", "django")
def test_a_failed_handler_or_commit_fails_the_span_without_the_errors_text(library: Library, spans: Any) -> None:
    async def raises(_: object, message: ReceivedMessage) -> None:
        int(message.text())

    for handler in (raises, lambda tx, _: library.execute(tx, FAILS_AT_COMMIT)):
        with suppress(Exception):
            library.handle(library.inbox(), new_record("s3cret", traceparent=TRACEPARENT), handler)

    assert [it.attributes["error.type"] for it in spans()] == ["ValueError", "23505"]
    for span in spans():
        assert (span.status.status_code, span.status.description, span.events) == (trace.StatusCode.ERROR, None, ())
        assert "s3cret" not in span.to_json()


@only("psycopg")
def test_only_a_message_of_another_trace_gets_a_span_which_links_to_the_caller(library: Library, spans: Any) -> None:
    with trace.get_tracer("poller").start_as_current_span("poll") as poll:
        caller = poll.get_span_context()
        for traceparent in (None, "broken", f"00-{caller.trace_id:032x}-{SENDER}-01", TRACEPARENT):
            library.handle(library.inbox(), new_record(traceparent=traceparent))
        assert trace.get_current_span() is poll
    process, _ = spans()
    assert [link.context for link in process.links] == [caller]


@only("psycopg")
def test_the_span_names_the_service_if_the_record_shows_it(library: Library, spans: Any) -> None:
    attributes = {"message_id": str(uuid4()), "traceparent": TRACEPARENT}
    records = [
        {"Body": "a", "MessageAttributes": {name: {"StringValue": it} for name, it in attributes.items()}},
        {"Sns": {"Message": "a", "MessageAttributes": {name: {"Type": "String", "Value": it} for name, it in attributes.items()}}},
        {"detail-type": "t", "detail": {"metadata": attributes, "data": {}}},
        read_message(new_record(traceparent=TRACEPARENT)),
    ]
    for record in records:
        library.handle(library.inbox(), record)
    assert [it.attributes.get("messaging.system") for it in spans()] == ["aws_sqs", "aws.sns", "aws.eventbridge", None]


def test_a_traced_message_is_handled_without_opentelemetry(producer_url: str, owner: Any) -> None:
    script = f"""
import os, sys
sys.modules["opentelemetry"] = None  # Importing it fails, as if it were not installed.
import psycopg
from outbox_client import Inbox, Message, Outbox
from outbox_client.testing import sqs_record

record = sqs_record(Message("orders", "t", "a", traceparent="{TRACEPARENT}"))
inbox = Inbox(lambda: psycopg.connect(os.environ["URL"]), "billing")
for _ in range(2):
    print(inbox.handle(record, lambda connection, _: Outbox().enqueue(connection, "orders", "next", "b")))
"""
    assert output_of(sys.executable, "-c", script, URL=producer_url).split() == ["handled", "duplicate"]
    assert [(it.message_type, it.traceparent) for it in enqueued(owner)] == [("next", None)]
