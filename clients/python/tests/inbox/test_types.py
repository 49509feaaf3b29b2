"""Handlers by type, the timeout of `handle`, and its retries."""

import asyncio
import json
import time
from contextlib import closing
from datetime import timedelta
from functools import partial
from typing import Any

import pytest

from outbox_client import BatchFailed, Message, NotCommitted, ReceivedMessage, SetupError, UnreadableMessage, ignore, read_message
from outbox_client.testing import sqs_record

from .. import servers
from ..clients import wait
from .conftest import Effects, only
from .libraries import LIBRARIES, Library, new_record

V1, V2 = "order.placed.v1", "order.placed.v2"


def of_type(message_type: str) -> dict[str, Any]:
    return sqs_record(Message("orders", message_type, "a"))


def writing(library: Library, name: str) -> Any:
    return library.native(lambda tx, _: library.write(tx, name))


@only("psycopg", "asyncpg", "sqlalchemy_psycopg", "django")
def test_a_type_without_a_handler_fails_unless_it_is_a_duplicate(
    library: Library, effects: Effects, caplog: pytest.LogCaptureFixture
) -> None:
    inbox, old, new = library.inbox(), of_type(V1), of_type(V2)
    before, after = {V1: writing(library, "v1")}, {V2: writing(library, "v2")}
    assert wait(inbox.handle(old, before)) == "handled"
    with pytest.raises(UnreadableMessage) as failure:
        wait(inbox.handle(new, before))
    assert failure.value.code == "no_handler"
    assert '"error.type": "no_handler"' in caplog.text and V2 in caplog.text
    assert ([wait(inbox.handle(it, after)) for it in (old, new)], effects()) == (["duplicate", "handled"], ["v1", "v2"])


@only("psycopg", "asyncpg", "django")
@pytest.mark.parametrize("key", [V2, "*"])
def test_an_ignored_message_can_be_handled_later(library: Library, effects: Effects, key: str) -> None:
    inbox, record, handlers = library.inbox(), of_type(V2), {V1: writing(library, "v1"), key: ignore}
    counts = wait(inbox.consume_events({"Records": [record, of_type(V1)]}, None, handlers))
    assert (counts, counts.ignored) == ({"handled": 1, "copies": 0, "failed": 0, "not_tried": 0, "ignored": 1}, 1)
    assert wait(inbox.consume({"Records": [record]}, None, handlers)) == {"batchItemFailures": []}
    assert wait(inbox.handle(read_message(record), handlers)) == "ignored"
    assert (wait(inbox.handle(record, {V1: ignore, "*": writing(library, "other")})), effects()) == ("handled", ["other", "v1"])


def test_ignoring_needs_neither_the_database_nor_the_body(producer_url: str) -> None:
    large = new_record(json.dumps(["pointer", {"s3BucketName": "bodies", "s3Key": "key"}]))
    large["messageAttributes"]["ExtendedPayloadSize"] = {"stringValue": "1"}
    with closing(LIBRARIES["psycopg_function"](servers.with_port(producer_url, 1), False)) as library:
        assert library.inbox().handle(large, {V1: ignore}) == "ignored"


@only("psycopg")
def test_a_message_that_has_lost_its_type_is_never_ignored(library: Library) -> None:
    record = new_record()
    del record["messageAttributes"]["message_type"]
    with pytest.raises(BatchFailed, match="no_handler"):
        library.inbox().consume_events({"Records": [record]}, None, {V1: print, "*": ignore})
    assert library.handle(library.inbox(), record) == "handled"


@only("psycopg")
def test_handlers_that_would_drop_messages_by_mistake_are_refused(library: Library) -> None:
    handlers: object
    for handlers in ({}, {V1: None}, {None: print}, [print], *({it: print, "*": ignore} for it in ("order.*", "order.*.v1", "*.v1"))):
        with pytest.raises((TypeError, ValueError), match="message type"):
            library.inbox().consume_events({"Records": []}, None, handlers)
    with pytest.raises(SetupError, match="without a call or a decorator"):
        library.inbox().handle(new_record(), {V1: partial(ignore)})


@only("psycopg", "psycopg2", "asyncpg", "sqlalchemy_psycopg", "sqlalchemy_psycopg_async", "django")
@pytest.mark.parametrize("where", ["Postgres", "Python"])
def test_the_timeout_rolls_a_slow_handler_back(library: Library, effects: Effects, where: str) -> None:
    async def slow(tx: Any, _: ReceivedMessage) -> None:
        await library.write(tx, "half")
        if where == "Postgres":
            await library.execute(tx, "SELECT pg_sleep(60)")
        elif library.is_async:
            await asyncio.sleep(60)
        else:
            time.sleep(1)

    inbox, record, start = library.inbox(), new_record(), time.monotonic()
    with pytest.raises(Exception, match=r"before the deadline|statement timeout"):
        wait(inbox.handle(record, library.native(slow), timeout=timedelta(seconds=0.5)))
    assert wait(inbox.handle(record, library.native(library.write_body), timeout=timedelta(minutes=1))) == "handled"
    assert (effects(), time.monotonic() - start < 30) == (["a"], True)
    with pytest.raises(ValueError, match="timedelta"):
        wait(inbox.handle(record, print, timeout=20))


@only("asyncpg")
def test_a_handler_that_awaits_a_cancelled_task_fails_only_its_message(library: Library) -> None:
    async def handler(*_: object) -> None:
        raise asyncio.CancelledError

    with pytest.raises(NotCommitted, match="cancelled task"):
        wait(library.inbox().handle(new_record(), handler, timeout=timedelta(minutes=1)))


@only("psycopg", "asyncpg", "sqlalchemy_psycopg", "django")
def test_handle_has_five_minutes_unless_its_timeout_is_none(library: Library, effects: Effects) -> None:
    minutes = "INSERT INTO effect SELECT round(extract(epoch FROM current_setting('statement_timeout')::interval) / 60)"
    for options in ({}, {"timeout": None}):
        wait(library.inbox().handle(new_record(), library.native(lambda tx, _: library.execute(tx, minutes)), **options))
    assert effects() == ["0", "5"]


@pytest.mark.parametrize("state", ["40001", "40P01"])
def test_a_collision_is_retried_in_place_a_few_times(library: Library, effects: Effects, owner: Any, state: str) -> None:
    async def handler(tx: Any, message: ReceivedMessage) -> None:
        tries.append(message.text())
        await library.write_body(tx, message)
        if message.text() == "always" or tries.count("twice") <= 2:
            await library.execute(tx, f"DO $$ BEGIN RAISE SQLSTATE '{state}'; END $$")

    always, tries = new_record("always"), list[str]()
    assert library.consume(library.inbox(), [new_record("twice"), always], handler) == [always["messageId"]]
    assert (effects(), tries) == (["twice"], ["twice"] * 3 + ["always"] * 5)
    assert owner.execute("SELECT error_type, n_failures FROM outbox.failing").fetchall() == [{"error_type": state, "n_failures": 1}]
