"""Compares sqs_record with what a real relay delivers."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest
from aws_lambda_powertools.utilities.batch import BatchProcessor, EventType, process_partial_response
from aws_lambda_powertools.utilities.parser.models import SqsRecordModel
from outbox_relay import Relay

from outbox_client import Inbox, Message, Outbox, read_message
from outbox_client.testing import EnqueuedMessage, enqueued, sqs_record

from .servers import scratch_name

TRACEPARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
TRACED = {"traceparent": TRACEPARENT, "tracestate": "acme=1", "correlation_id": 7}
FROM_THE_RELAY = ["MessageGroupId", "MessageDeduplicationId", "AWSTraceHeader"]


def headers(count: int) -> dict[str, str]:
    return {f"h{n}": "x" for n in range(count)}


MESSAGES: list[dict[str, Any]] = [
    {"payload": ' {"name": "Zoë", "n": 1.10}\n', "message_group": "order-1"},
    {"payload": b'{"bytes":"that are JSON"}'},
    {"payload": bytes(range(256)), "headers": headers(6)},
    {"payload": b"text", "content_type": "application/x-protobuf"},
    {"headers": {"text": "7", "whole": -7, "fraction": 0.1, "tiny": 1.5e-7, "huge": 1e21}},
    {**TRACED, "headers": {"tracestate": "mine"}},
    {"tracestate": "alone=1"},
    *({"traceparent": it} for it in ["broken", f"{TRACEPARENT}-more", f"01{TRACEPARENT[2:-2]}02-more", f"ff{TRACEPARENT[2:]}"]),
    *({**TRACED, "headers": headers(count), "content_type": it} for count in range(4, 7) for it in (None, "text/plain")),
    {**TRACED, "headers": headers(7)},
    {"traceparent": TRACEPARENT, "headers": headers(8)},
]


def enqueue(owner: Any, *messages: dict[str, Any]) -> list[EnqueuedMessage]:
    outbox = Outbox()
    defaults: dict[str, Any] = {"destination": "orders", "message_type": "t", "payload": "{}"}
    with outbox.transaction(owner):
        outbox.enqueue_many(owner, [Message(**(defaults | fields)) for fields in messages])
    return enqueued(owner)


@pytest.fixture(params=["standard", "fifo"])
def queue_url(request: pytest.FixtureRequest, sqs: Any) -> Iterator[str]:
    suffix, attributes = (".fifo", {"FifoQueue": "true"}) if request.param == "fifo" else ("", {})
    url = sqs.create_queue(QueueName=scratch_name() + suffix, Attributes={"VisibilityTimeout": "3600", **attributes})["QueueUrl"]
    yield url
    sqs.delete_queue(QueueUrl=url)


def test_a_record_has_what_the_relay_delivers(queue_url: str, sqs: Any, owner: Any, owner_url: str) -> None:
    fifo = queue_url.endswith(".fifo")
    records = {it.message_id: sqs_record(it, fifo=fifo) for it in enqueue(owner, *MESSAGES)}
    assert len(records) == len(MESSAGES)
    Relay(database_url=owner_url, endpoint_url=sqs.meta.endpoint_url, destinations={"orders": queue_url}).drain()
    request = {"MaxNumberOfMessages": 10, "WaitTimeSeconds": 20, "MessageAttributeNames": ["All"], "AttributeNames": ["All"]}
    while records:
        for real in sqs.receive_message(QueueUrl=queue_url, **request)["Messages"]:
            record = records.pop(read_message(real).message_id)
            assert (record["body"], record["md5OfBody"]) == (real["Body"], real["MD5OfBody"])
            typed = {
                name: {"StringValue": it["stringValue"], "DataType": it["dataType"]} for name, it in record["messageAttributes"].items()
            }
            assert typed == real["MessageAttributes"]
            assert record["attributes"].keys() == real["Attributes"].keys()
            assert [record["attributes"].get(it) for it in FROM_THE_RELAY] == [real["Attributes"].get(it) for it in FROM_THE_RELAY]
            assert record["eventSourceARN"].endswith(".fifo") == fifo
            assert read_message(record) == read_message(real)


def test_a_plain_message_gives_the_same_record_as_an_enqueued_one(owner: Any) -> None:
    more: list[Any] = [{"payload": {"n": 1}}, *({"payload": it, "content_type": "text/plain"} for it in (b"text", b"\x01", b"\\x41"))]
    for fields, row in zip(MESSAGES + more, enqueue(owner, *MESSAGES, *more), strict=True):
        plain = Message("orders", "t", fields.get("payload", "{}"), message_id=row.message_id)
        made, expected = sqs_record(replace(plain, **fields), fifo=True), sqs_record(row, fifo=True)
        assert (made["body"], made["messageAttributes"]) == (expected["body"], expected["messageAttributes"])
        assert read_message(made) == read_message(expected)


@pytest.mark.parametrize("model", [None, SqsRecordModel])
def test_powertools_handles_two_copies_of_a_message(model: Any, owner: Any) -> None:
    (message,) = enqueue(owner, {"payload": b"\0\xff", "message_group": "g"})
    records = [sqs_record(message, fifo=True), sqs_record(message, fifo=True)]
    assert records[0]["messageId"] != records[1]["messageId"]
    read = []
    process_partial_response({"Records": records}, lambda record: read.append(read_message(record)), BatchProcessor(EventType.SQS, model))
    assert [(it.message_id, it.message_group, it.body) for it in read] == [(message.message_id, "g", b"\0\xff")] * 2


@pytest.mark.parametrize("model", [None, SqsRecordModel])
def test_the_inbox_works_inside_powertools(model: Any, owner: Any) -> None:
    good, bad = (sqs_record(Message("orders", "t", body)) for body in ("1", "no number"))
    inbox, numbers = Inbox(lambda: owner, "billing"), []

    def handle(record: object) -> None:
        inbox.handle(record, lambda _, message: numbers.append(int(message.text())))

    response = process_partial_response({"Records": [good, bad, good]}, handle, BatchProcessor(EventType.SQS, model))
    assert (numbers, response) == ([1], {"batchItemFailures": [{"itemIdentifier": bad["messageId"]}]})


def test_a_list_is_an_error_and_a_group_that_aws_refuses_is_its_digest(owner: Any) -> None:
    messages: Any = enqueue(owner, {"message_group": "Zürich AG"})
    with pytest.raises(TypeError, match="one message"):
        sqs_record(messages)
    group = sqs_record(messages[0], fifo=True)["attributes"]["MessageGroupId"]
    assert group == "sha256:7fd1a2a1e316c9b87f0ed4f727a18f8e3e15286909bc32fbf96772a184fc93d9"


@pytest.mark.parametrize("fields", [{"correlation_id": "c-42"}, {"content_type": "text/plain"}])
def test_a_message_whose_attributes_do_not_fit_has_no_record(fields: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match="leave no room"):
        sqs_record(Message("orders", "t", "{}", headers=headers(8), **fields))
