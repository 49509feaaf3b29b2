"""`consume` and `consume_events`. clients/README.md explains the shared cases."""

import asyncio
import json
import logging
import pickle
import socket
import threading
import time
from contextlib import closing, suppress
from datetime import timedelta
from functools import partial
from types import SimpleNamespace
from typing import Any
from uuid import UUID

import pytest

from outbox_client import BatchFailed, Counts, Outbox, ReceivedMessage

from .. import servers
from ..clients import Undo, wait
from .conftest import Effects, only
from .libraries import DISCONNECTS, FAILS, LIBRARIES, Library, entered, lambda_context, new_record

CASES = json.loads((servers.CHECKOUT / "clients/batches.json").read_text("utf-8"))
METHODS = ("consume with reports", "consume", "consume_events")
RUNS = [(case, method) for case in CASES for method in METHODS if case["via"] != "bus" or method == "consume_events"]
SQL = {
    "end": "ROLLBACK",
    "lose": DISCONNECTS,
    "fail over": "SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY",
    "hang": "SELECT pg_sleep(60)",
}


async def scripted(library: Library, tx: Any, message: ReceivedMessage) -> None:
    await library.write_body(tx, message)
    match body := message.text():
        case "fail":
            raise Undo
        case "pass over":
            with suppress(Exception):
                await library.execute(tx, FAILS)
        case "undo":
            with suppress(Exception):
                async with entered(library.savepoint(tx)):
                    await library.execute(tx, FAILS)
        case _ if body in SQL:
            await library.execute(tx, SQL[body])


def as_record(via: str, position: int, it: dict[str, Any]) -> dict[str, Any]:
    attributes = {} if it["id"] is None else {"message_id": str(UUID(int=it["id"]))}
    if via == "bus":
        return {"detail-type": "t", "detail": {"metadata": attributes, "data": it["body"]}}
    return {
        "messageId": str(position),
        "body": it["body"],
        "attributes": {"MessageGroupId": it["group"]} if "group" in it else {},
        "messageAttributes": {name: {"stringValue": value} for name, value in attributes.items()},
        "eventSourceARN": "arn:aws:sqs:us-east-1:000000000000:orders" + (".fifo" if via == "fifo" else ""),
    }


def reported(response: Any) -> list[str]:
    return [it["itemIdentifier"] for it in wait(response)["batchItemFailures"]]


# The cases expect one connection for a batch, and the drivers' pools rotate or reset theirs.
@only("psycopg_function", "asyncpg_function", "sqlalchemy_psycopg2", "sqlalchemy_psycopg_async", "django")
@pytest.mark.parametrize(("case", "method"), RUNS, ids=lambda it: it if isinstance(it, str) else it["name"])
def test_a_shared_case(case: Any, method: str, library: Library, effects: Effects, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "outbox_client")
    inbox, handler = library.inbox(), library.native(partial(scripted, library))
    for delivery in case["deliveries"]:
        caplog.clear()
        records = [as_record(case["via"], *it) for it in enumerate(delivery["records"])]
        event = records if case["via"] == "bus" else {"Records": records}
        context, counts = lambda_context(delivery.get("remaining_ms", 60_000)), delivery["counts"]

        if method == "consume with reports":
            assert reported(inbox.consume(event, context, handler, report_batch_item_failures=True)) == delivery["reported"]
        elif counts["failed"] or counts["not_tried"]:
            with pytest.raises(BatchFailed) as failure:
                wait(getattr(inbox, method)(event, context, handler))
            assert {name: getattr(failure.value.counts, name) for name in counts} == counts
        elif method == "consume":
            assert reported(inbox.consume(event, context, handler)) == []
        else:
            assert json.loads(json.dumps(wait(inbox.consume_events(event, context, handler)))) == counts

        (summary,) = (it for it in caplog.records if it.message.startswith("batch consumed"))
        assert {name: getattr(summary, name) for name in counts} == counts
        assert caplog.text.count("message failed") == counts["failed"]
        assert effects() == delivery["effects"]


@only("psycopg_function")
def test_another_kind_of_event_is_never_acknowledged(library: Library) -> None:
    event: object
    records: object
    for event in ({}, [], new_record(), {"Records": [{"Sns": {"Message": "a"}}]}):
        with pytest.raises(TypeError, match="not an SQS event"):
            library.inbox().consume(event, None, print)
    for event in (None, {}, new_record(), [new_record()], [{"Records": [new_record()]}]):
        with pytest.raises(TypeError, match="expected EventBridge events or an SQS event"):
            library.inbox().consume_events(event, None, print)
    for records in (None, {}, [None], [new_record(), {"body": "a"}], [{"Sns": {"Message": "a"}}], [{"s3": {}}]):
        with pytest.raises(TypeError, match="not an SQS event"):
            library.inbox().consume_events({"Records": records}, None, print)


@only("psycopg_function")
def test_a_payload_with_the_key_records_is_still_the_event_of_a_bus(library: Library) -> None:
    payloads: list[dict[str, Any]] = [{"Records": []}, {"Records": [new_record()]}, {"Records": 1}]
    inbox, received = library.inbox(), []
    for n, payload in enumerate(payloads):
        detail = payload | {"_outbox": {"message_id": str(UUID(int=n))}}
        assert inbox.consume_events(detail, None, lambda _, message: received.append(message.json())).handled == 1
        assert inbox.consume_events({"detail-type": "t", "detail": detail, "Records": []}, None, print).copies == 1
    assert received == payloads


@only("psycopg_function")
def test_a_text_does_not_count_as_the_triggers_setting(library: Library) -> None:
    with pytest.raises(BatchFailed):
        library.inbox().consume({"Records": [new_record()]}, None, lambda *_: 1 / 0, report_batch_item_failures="false")


@only("psycopg_function", "asyncpg_function", "sqlalchemy_psycopg", "django")
def test_without_a_database_the_batch_fails_with_one_log_line(name: str, producer_url: str, caplog: pytest.LogCaptureFixture) -> None:
    with socket.socket() as not_listening:
        not_listening.bind(("127.0.0.1", 0))
        with closing(LIBRARIES[name](servers.with_port(producer_url, not_listening.getsockname()[1]), False)) as library:
            event = {"Records": [new_record(), new_record()]}
            assert len(library.consume(library.inbox(), event["Records"])) == 2
            with pytest.raises(BatchFailed, match="2 not tried"):
                wait(library.inbox().consume_events(event, None, print))
    assert [it.message.partition(" {")[0] for it in caplog.records] == ["no connection to the database"] * 2


@only("asyncpg", "sqlalchemy_psycopg_async")
def test_a_handler_that_ignores_its_cancellation_is_rolled_back(
    library: Library, effects: Effects, caplog: pytest.LogCaptureFixture
) -> None:
    async def hang(tx: Any, _: ReceivedMessage) -> None:
        await library.write(tx, "half")
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()

    inbox, record = library.inbox(), new_record()
    assert library.consume(inbox, [record], hang, lambda_context(2500)) == [record["messageId"]]
    assert "out_of_time" in caplog.text
    assert (library.handle(inbox, record), effects()) == ("handled", ["a"])


@only("psycopg", "asyncpg")
def test_a_fetch_that_hangs_fails_only_its_message(library: Library, effects: Effects) -> None:
    large, end = new_record(json.dumps(["pointer", {"s3BucketName": "bodies", "s3Key": "key"}])), threading.Event()
    large["messageAttributes"]["ExtendedPayloadSize"] = {"stringValue": "1"}
    inbox = library.inbox(s3=SimpleNamespace(get_object=lambda **_: end.wait(60)), bucket="bodies", margin=timedelta(0))
    failed = library.consume(inbox, [large, new_record()], context=lambda_context(4000))
    end.set()
    assert (failed, effects()) == ([large["messageId"]], ["a"])


@only("psycopg", "sqlalchemy_psycopg", "django")
def test_a_follow_up_message_wakes_the_relay(library: Library, queue: Any, sqs: Any) -> None:
    library.outbox = Outbox(wake_queue_url=queue.url, sqs=sqs)
    library.inbox().consume({"Records": [new_record()]}, None, library.native(lambda tx, _: library.enqueue(tx, "next")))
    assert queue.bodies() == ["wake"]


@only("psycopg", "asyncpg", "django")
def test_a_batchs_error_names_its_first_failure_without_the_payload(library: Library) -> None:
    async def handler(_: object, message: ReceivedMessage) -> None:
        int(message.text())

    def error_of(event: object, context: Any = None) -> str:
        with pytest.raises(BatchFailed) as failure:
            wait(library.inbox().consume_events(event, context, library.native(handler)))
        assert str(pickle.loads(pickle.dumps(failure.value))) == str(failure.value)
        return str(failure.value).removeprefix("the batch must be delivered again ")

    good, bad, unreadable = new_record("1"), new_record("s3cret"), new_record()
    unreadable["messageAttributes"].clear()
    first = f"first failure: ValueError in message {bad['messageId']}"
    assert error_of({"Records": [good, bad, unreadable]}) == f"(2 failed, 0 not tried); {first}"
    assert error_of({"Records": [unreadable]}).endswith(f"no_message_id in message {unreadable['messageId']}")
    assert error_of({"id": "s3cret", "_outbox": {"message_id": str(UUID(int=7))}}).endswith(f"ValueError in message {UUID(int=7)}")
    assert error_of({"Records": [bad]}, lambda_context(0)) == "(0 failed, 1 not tried)"
    assert str(BatchFailed(Counts(failed=1))) == "the batch must be delivered again (1 failed, 0 not tried)"


@only("psycopg", "asyncpg")
def test_consume_waits_for_the_wake_of_a_follow_up_message(library: Library) -> None:
    def send_slowly(**request: Any) -> None:
        time.sleep(0.1)
        wakes.append(request["MessageBody"])

    wakes: list[str] = []
    library.outbox = type(library.outbox)(wake_queue_url="http://127.0.0.1/unused", sqs=SimpleNamespace(send_message=send_slowly))
    wait(library.inbox().consume({"Records": [new_record()]}, None, library.native(lambda tx, _: library.enqueue(tx, "next"))))
    assert wakes == ["wake"]
