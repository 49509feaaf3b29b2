"""What an inbox writes into the table of failures, and into the log."""

import asyncio
import json
import time
from collections.abc import Callable
from contextlib import closing
from datetime import timedelta
from typing import Any
from uuid import uuid4

import pytest

from outbox_client import BatchFailed, Message, ReceivedMessage, ignore, read_message, testing
from outbox_client.testing import sqs_record

from ..clients import wait
from .conftest import WITH_SCOPED, Effects, only
from .libraries import DISCONNECTS, FAILS, FAILS_AT_COMMIT, LIBRARIES, Library, lambda_context, new_record

TYPE = "order.placed.v1"
Failing = Callable[..., list[Any]]


@pytest.fixture
def failing(owner: Any) -> Failing:
    def rows(columns: str = "error_type, n_deliveries") -> list[Any]:
        return [tuple(row.values()) for row in owner.execute(f"SELECT {columns} FROM outbox.failing ORDER BY first_failed_at")]

    return rows


def delivered(record: dict[str, Any], count: int) -> dict[str, Any]:
    return record | {"attributes": record["attributes"] | {"ApproximateReceiveCount": str(count)}}


def with_attributes(record: dict[str, Any], **values: str) -> dict[str, Any]:
    return record | {"messageAttributes": record["messageAttributes"] | {name: {"stringValue": it} for name, it in values.items()}}


async def fail(_: object, message: ReceivedMessage) -> None:
    raise LookupError(message.text())


@only(*WITH_SCOPED)
def test_a_failure_is_listed_until_its_message_is_handled(library: Library, failing: Failing, caplog: pytest.LogCaptureFixture) -> None:
    inbox, record = library.inbox(), new_record()
    for count, (sql, error_type) in enumerate([(FAILS, "22012"), (FAILS_AT_COMMIT, "23505")], 1):
        assert library.consume(inbox, [delivered(record, count)], lambda tx, _, sql=sql: library.execute(tx, sql))  # type: ignore[misc]
        assert failing() == [(error_type, count)]
    with pytest.raises(LookupError):
        library.handle(inbox, delivered(record, 3), fail)
    assert failing("consumer, message_id, message_type, error_type") == [("billing", read_message(record).message_id, TYPE, "LookupError")]
    assert (library.handle(inbox, delivered(record, 4)), failing()) == ("handled", [])
    assert "could not record" not in caplog.text


@only("psycopg_function", "asyncpg", "sqlalchemy_psycopg2", "django")
def test_a_timeout_and_a_handler_that_kills_its_connection_are_listed(library: Library, failing: Failing) -> None:
    async def slow(*_: object) -> None:
        await asyncio.sleep(60) if library.is_async else time.sleep(1.2)

    inbox = library.inbox(margin=timedelta(seconds=30))
    assert library.handle(inbox, new_record()) == "handled"
    assert library.consume(inbox, [new_record()], slow, lambda_context(31_000))
    assert library.consume(inbox, [new_record()], lambda tx, _: library.execute(tx, DISCONNECTS))
    assert [error_type == "out_of_time" for error_type, _ in failing()] == [True, False]


@only("psycopg", "sqlalchemy_psycopg", "django")
def test_a_crash_is_listed_from_the_third_delivery_and_keeps_an_earlier_error(library: Library, failing: Failing) -> None:
    def crash(record: object) -> None:
        async def handler(*_: object) -> None:
            raise SystemExit

        with pytest.raises(SystemExit):
            library.handle(inbox, record, handler)

    inbox, record = library.inbox(), new_record()
    crash(delivered(record, 2))
    assert failing() == []
    crash(delivered(record, 3))
    assert failing() == [(None, 3)]
    library.consume(inbox, [delivered(record, 4)], fail)
    crash(delivered(record, 5))
    assert failing() == [("LookupError", 5)]


@only("psycopg", "asyncpg")
def test_a_follower_and_a_copy_that_waits_are_no_failures(library: Library, owner: Any, failing: Failing) -> None:
    inbox = library.inbox()
    head, follower = (delivered(sqs_record(Message("orders", TYPE, "a", message_group="g"), fifo=True), 7) for _ in range(2))
    assert len(library.consume(inbox, [head, follower], fail)) == 2
    copy = new_record()
    with owner.transaction(force_rollback=True):
        owner.execute("SELECT outbox.receive('billing', %s)", [read_message(copy).message_id])
        assert library.consume(inbox, [copy], context=lambda_context(3000))
    assert library.consume(inbox, [new_record()], context=lambda_context(0))
    assert failing("message_id") == [(read_message(head).message_id,)]


@only("psycopg", "asyncpg", "django")
def test_ignoring_a_message_ends_its_record_only_at_a_known_redelivery(library: Library, failing: Failing, owner: Any) -> None:
    inbox, record = library.inbox(), new_record()
    event = {"id": str(uuid4()), "detail-type": "t", "detail": {"_outbox": {"message_id": str(uuid4()), "message_type": TYPE}}}
    for first in ({"Records": [record]}, event):
        with pytest.raises(BatchFailed):
            wait(inbox.consume_events(first, None, {"other": ignore}))
    assert failing() == [("no_handler", 1), ("no_handler", None)]
    for first in (record, event):
        assert wait(inbox.handle(first, {TYPE: ignore})) == "ignored"
    assert len(failing()) == 2  # Neither has called the database.
    for again in (delivered(record, 2), delivered(new_record(), 9)):
        assert wait(inbox.handle(again, {TYPE: ignore})) == "ignored"
    assert owner.execute("SELECT n_deliveries FROM outbox.inbox_failure").fetchall() == [{"n_deliveries": None}]


@only("psycopg", "asyncpg", "sqlalchemy_psycopg", "django")
def test_an_unreadable_message_is_acknowledged_once_it_is_given_up(
    library: Library, owner: Any, failing: Failing, effects: Effects, caplog: pytest.LogCaptureFixture
) -> None:
    bad_body = with_attributes(new_record("?"), content_transfer_encoding="base64")
    lost_body = with_attributes(new_record(json.dumps(["pointer", {"s3BucketName": "b", "s3Key": "k"}])), ExtendedPayloadSize="1")
    foreign, bad_id = new_record(), with_attributes(new_record(), message_id="7")
    foreign["messageAttributes"].clear()
    inbox, records = library.inbox(), [bad_body, lost_body, foreign, bad_id]
    assert len(library.consume(inbox, records)) == 4
    assert failing("message_id::text, message_type, error_type") == [
        (bad_body["messageAttributes"]["message_id"]["stringValue"], TYPE, "body"),
        (lost_body["messageAttributes"]["message_id"]["stringValue"], TYPE, "body_in_s3"),
        (foreign["messageId"], None, "no_message_id"),
        (bad_id["messageId"], TYPE, "message_id_not_uuid"),
    ]
    owner.execute("SELECT outbox.receive(consumer, inbox_id) FROM outbox.failing")
    assert len(library.consume(library.inbox("mailer"), records)) == 4
    caplog.clear()
    assert [library.consume(inbox, [delivered(it, count) for it in records]) for count in (2, 3)] == [[], []]
    assert (effects(), caplog.messages) == ([], [])


@only("psycopg", "psycopg2", "asyncpg")
def test_a_record_under_the_id_from_sqs_ends_once_the_message_id_arrives(library: Library, failing: Failing) -> None:
    inbox, fixed, other = library.inbox(), new_record(), new_record()
    library.consume(inbox, [it | {"messageAttributes": {}} for it in (fixed, other)])
    assert len(failing()) == 2
    assert library.handle(inbox, delivered(fixed, 3)) == "handled"
    assert failing("message_id::text") == [(other["messageId"],)]
    library.consume(inbox, [new_record() | {"messageId": "no UUID"}], fail)
    assert failing("error_type") == [("no_message_id",), ("LookupError",)]


@only("psycopg")
def test_each_source_has_its_own_record(library: Library, failing: Failing) -> None:
    inbox, record = library.inbox(), new_record()
    acme, globex = (with_attributes(record, outbox_source=name) for name in ("acme", "globex"))
    library.consume(inbox, [acme, globex], fail)
    library.handle(inbox, acme)
    assert failing("source, message_id, inbox_id") == [("globex", read_message(record).message_id, read_message(globex).inbox_id)]


@only("psycopg", "psycopg2", "asyncpg")
def test_text_that_postgres_cannot_store_does_not_prevent_the_record(library: Library, failing: Failing) -> None:
    library.consume(library.inbox(), [with_attributes(new_record(), message_type="a\0'\ud800", outbox_source="\0")], fail)
    assert failing("message_type, source") == [("a?'?", "?")]


@only("psycopg")
def test_the_log_line_names_the_message_but_not_its_payload(library: Library, owner: Any, caplog: pytest.LogCaptureFixture) -> None:
    record = delivered(sqs_record(Message("orders", TYPE, "s3cret", message_group="s3cret"), fifo=True), 2)
    library.consume(library.inbox(), [record], fail)
    event, _, fields = caplog.messages[0].partition(" {")
    expected = {
        "consumer": "billing",
        "messaging.message.id": record["messageId"],
        "outbox.message.id": str(read_message(record).message_id),
        "message_type": TYPE,
        "error.type": "LookupError",
        "receive_count": "2",
    }
    assert event == "message failed" and expected.items() <= json.loads("{" + fields).items()
    assert "s3cret" not in caplog.text + str(owner.execute("TABLE outbox.inbox_failure").fetchall())
    testing.clear(owner)
    assert owner.execute("TABLE outbox.inbox_failure").fetchall() == []


@only("psycopg2", "asyncpg", "sqlalchemy_psycopg", "django")
def test_a_schema_without_the_function_changes_no_outcome(library: Library, owner: Any, caplog: pytest.LogCaptureFixture) -> None:
    good, bad = delivered(new_record(), 3), delivered(new_record("bad'"), 3)
    owner.execute("ALTER FUNCTION outbox.note_failure RENAME TO missing")
    try:
        assert library.consume(library.inbox(), [bad, good]) == [bad["messageId"]]
    finally:
        owner.execute("ALTER FUNCTION outbox.missing RENAME TO note_failure")
    assert caplog.text.count("could not record a failure") == 3


def test_a_failure_is_recorded_through_a_transaction_pooler(name: str, pooled_url: str, failing: Failing) -> None:
    with closing(LIBRARIES[name](pooled_url, True)) as library:
        library.consume(library.inbox(), [delivered(new_record(), 3)], fail)
    assert failing() == [("LookupError", 3)]
