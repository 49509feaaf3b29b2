"""`handle` returns only if the handler's work is committed, whatever the handler does."""

import asyncio
import threading
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import Future
from contextlib import nullcontext, suppress
from functools import partial
from typing import Any

import psycopg
import pytest
from django.db import transaction
from opentelemetry import trace

from outbox_client import Inbox, NotCommitted, ReceivedMessage, SetupError, UnreadableMessage, read_message
from outbox_client._coroutines import resolved
from outbox_client.testing import enqueued

from ..clients import wait
from .conftest import Effects, only
from .libraries import FAILS, FAILS_AT_COMMIT, Library, new_record

ASYNC = ("psycopg_async", "asyncpg", "sqlalchemy_psycopg_async", "sqlalchemy_asyncpg")


def test_a_broken_transaction_fails_and_leaves_the_message_to_its_retry(library: Library, effects: Effects) -> None:
    async def handler(sql: str, is_caught: bool, tx: Any, _: ReceivedMessage) -> None:
        await library.write(tx, "half")
        with suppress(Exception) if is_caught else nullcontext():
            await library.execute(tx, sql)

    inbox, record = library.inbox(), new_record()
    with pytest.raises(NotCommitted, match="caught a database error"):
        library.handle(inbox, record, partial(handler, FAILS, True))
    with pytest.raises(Exception, match="duplicate key"):
        library.handle(inbox, record, partial(handler, FAILS_AT_COMMIT, False))
    for sql in ("COMMIT", "ROLLBACK", "COMMIT AND CHAIN", "ROLLBACK AND CHAIN"):
        for is_caught in (True, False):
            with pytest.raises(NotCommitted, match="leave the commit"):
                library.handle(inbox, record, partial(handler, sql, is_caught))

    assert [library.handle(inbox, it) for it in (record, read_message(record))] == ["handled", "duplicate"]
    assert effects() == ["a"]
    assert library.handle(library.inbox("shipping"), record) == "handled"


@only("psycopg", "psycopg_async", "sqlalchemy_psycopg", "django")
def test_psycopg_commits_nothing_after_a_rollback_in_sql(library: Library, effects: Effects) -> None:
    async def handler(tx: Any, message: ReceivedMessage) -> None:
        await library.execute(tx, "ROLLBACK")
        await library.write_body(tx, message)

    with pytest.raises(NotCommitted):
        library.handle(library.inbox(), new_record(), handler)
    assert effects() == []


@only("psycopg2", "sqlalchemy_psycopg", "sqlalchemy_psycopg2", "sqlalchemy_asyncpg")
@pytest.mark.parametrize("method", ["commit", "rollback", "close"])
def test_ending_the_connections_transaction_fails_the_message(name: str, library: Library, effects: Effects, method: str) -> None:
    async def handler(tx: Any, _: ReceivedMessage) -> None:
        await library.write(tx, "before")
        with suppress(Exception):
            await resolved(getattr(tx if name == "psycopg2" else await resolved(tx.connection()), method)())
        with suppress(Exception):
            await library.write(tx, "after")

    inbox, record = library.inbox(), new_record()
    with pytest.raises(Exception, match=r"leave the commit|already closed"):
        library.handle(inbox, record, handler)
    assert (library.handle(inbox, record), effects()) == ("handled", ["a"])


@only("psycopg2")
@pytest.mark.parametrize("autocommit", [False, True])
def test_psycopg2_commits_nothing_after_a_rollback_and_keeps_its_settings(library: Library, effects: Effects, autocommit: bool) -> None:
    def write_isolation(tx: Any, _: ReceivedMessage) -> None:
        tx.cursor().execute("INSERT INTO effect VALUES (current_setting('transaction_isolation'))")

    def starts_again(tx: Any, message: ReceivedMessage) -> None:
        tx.rollback()
        write_isolation(tx, message)
        tx.commit()

    connection = library.database.getconn()
    connection.set_session(isolation_level="SERIALIZABLE", autocommit=autocommit)
    inbox, record = Inbox(lambda: connection, "billing"), new_record()
    with pytest.raises(NotCommitted, match="leave the commit"):
        inbox.handle(record, starts_again)
    assert (inbox.handle(record, write_isolation), effects()) == ("handled", ["serializable"])
    assert (connection.readonly, connection.autocommit) == (None, autocommit)


@only("psycopg_function")
def test_an_on_error_that_would_never_run_is_refused(library: Library) -> None:
    for on_error in ("log", library.write_body):
        with pytest.raises(TypeError, match="on_error"):
            library.inbox(on_error=on_error)


@only("psycopg", "psycopg_async")
def test_psycopgs_rollback_exception_fails_the_message(library: Library) -> None:
    async def handler(*_: object) -> None:
        raise psycopg.Rollback

    with pytest.raises(NotCommitted):
        library.handle(library.inbox(), new_record(), handler)


@only("psycopg", "asyncpg", "django")
def test_a_handler_whose_work_has_not_run_is_refused(library: Library) -> None:
    def generator(*_: object) -> Iterator[None]:
        yield

    async def async_generator(*_: object) -> AsyncIterator[None]:
        yield

    async def returning(make: Any, *_: object) -> object:
        return make()

    inbox, record = library.inbox(), new_record()
    of_other_kind = (lambda *_: None) if library.is_async else partial(returning, list)
    results = (generator, Future, lambda: [asyncio.sleep(0)], lambda: map(str, [1]))
    for handler in (generator, async_generator, of_other_kind, *(library.native(partial(returning, it)) for it in results)):
        with pytest.raises(NotCommitted):
            wait(inbox.handle(record, handler))
    assert library.handle(inbox, record) == "handled"


@only("psycopg", "sqlalchemy_asyncpg", "django")
def test_a_receive_that_was_left_in_the_handler_is_refused(library: Library) -> None:
    with pytest.raises(SetupError, match="remove `receive`"):
        library.handle(library.inbox(), new_record(), lambda tx, message: resolved(library.outbox.receive(tx, "billing", message)))
    with pytest.raises(SetupError, match="remove `receive`"):
        library.handle(
            library.inbox(), new_record(), lambda tx, it: library.execute(tx, f"SELECT outbox.receive('billing', '{it.inbox_id}')")
        )


@only(*ASYNC)
def test_a_returned_coroutine_is_awaited_and_a_forgotten_enqueue_fails(library: Library, effects: Effects) -> None:
    forgotten = []

    async def forgets(tx: Any, _: ReceivedMessage) -> None:
        await library.write(tx, "half")
        forgotten.append(library.outbox.enqueue(tx, "orders", "next", {}))

    async def returns(tx: Any, message: ReceivedMessage) -> object:
        return library.write_body(tx, message)

    with pytest.raises(NotCommitted, match="not awaited"):
        library.handle(library.inbox(), new_record(), forgets)
    forgotten[0].close()
    assert (library.handle(library.inbox(), new_record(), returns), effects()) == ("handled", ["a"])


@only("psycopg", "psycopg2", "psycopg_function", *ASYNC)
def test_a_stray_statement_that_fails_near_the_commit_loses_nothing(library: Library, effects: Effects) -> None:
    async def stray(tx: Any, n_turns: int) -> None:
        for _ in range(n_turns):
            await asyncio.sleep(0)
        with suppress(Exception):
            await library.execute(tx, FAILS)

    async def handler(tx: Any, message: ReceivedMessage) -> None:
        await library.write_body(tx, message)
        steps = stray(tx, int(message.text()))
        strays.append(asyncio.create_task(steps) if library.is_async else threading.Thread(target=asyncio.run, args=[steps]))
        if not library.is_async:
            strays[-1].start()

    inbox, acknowledged = library.inbox(), set()
    strays: list[Any] = []
    for body in map(str, range(20)):
        record = new_record(body)
        with suppress(Exception):
            library.handle(inbox, record, handler)
            acknowledged.add(body)
        wait(strays[-1] if library.is_async else strays[-1].join())
        assert acknowledged <= set(effects())
        with suppress(SetupError):  # The stray statement may have begun a transaction in the pool.
            library.handle(inbox, record)
        library.handle(inbox, record)
    assert effects() == sorted(map(str, range(20)))


@only("psycopg", "sqlalchemy_asyncpg", "django")
def test_each_failure_is_logged_without_its_payload(library: Library, caplog: pytest.LogCaptureFixture) -> None:
    async def in_python(_: object, message: ReceivedMessage) -> None:
        int(message.text())

    async def in_sql(tx: Any, message: ReceivedMessage) -> None:
        await library.execute(tx, f"SELECT CAST('{message.text()}' AS int)")

    def on_error(error: Exception, record: object) -> None:
        seen.append((error, record))
        raise RuntimeError(record)

    seen: list[object] = []
    inbox, record = library.inbox(on_error=on_error), new_record("s3cret")
    for handler, code in [(in_python, "ValueError"), (in_sql, "22P02")]:
        with pytest.raises(Exception, match="s3cret") as failure:
            library.handle(inbox, record, handler)
        assert seen.pop() == (failure.value, record)
        assert all(it in caplog.messages[-2] for it in ("message failed", code, handler.__name__, record["messageId"], "billing"))
    with pytest.raises(UnreadableMessage):
        library.handle(inbox, record | {"messageAttributes": {}})
    assert "no_message_id" in caplog.text
    assert "s3cret" not in str([vars(it) for it in caplog.records])


@pytest.mark.parametrize(
    ("name", "mistake", "cause"),
    [
        ("psycopg", lambda tx: tx.commit(), "commit() forbidden"),
        ("psycopg", lambda tx: tx.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE"), "before any query"),
        ("psycopg2", lambda tx: tx.__enter__(), "cannot be re-entered"),
        ("asyncpg", lambda tx: tx.transaction(isolation="serializable").start(), "different isolation level"),
        ("sqlalchemy_psycopg", lambda tx: [tx.begin(), tx.begin()], "already begun"),
        ("django", lambda tx: transaction.atomic(tx.alias, durable=True).__enter__(), "durable atomic block"),
        ("django", lambda tx: tx.close_if_unusable_or_obsolete(), "close_old_connections"),
        ("django", lambda tx: [tx.close_if_unusable_or_obsolete(), tx.cursor()], "close_old_connections"),
    ],
)
def test_a_handler_that_does_not_fit_its_transaction_is_logged_with_the_cause(
    library: Library, mistake: Any, cause: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def handler(tx: Any, _: ReceivedMessage) -> None:
        await resolved(mistake(tx))

    library.consume(library.inbox(), [new_record()], handler)
    assert cause in caplog.text


@only("psycopg", "sqlalchemy_asyncpg", "django")
def test_the_handler_and_its_messages_are_in_the_messages_trace(library: Library, owner: Any) -> None:
    traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
    for given in (traceparent, "broken", None):
        library.handle(library.inbox(), new_record(traceparent=given, tracestate="acme=1"), lambda tx, _: library.enqueue(tx, "next"))
    assert [(it.traceparent, it.tracestate) for it in enqueued(owner)] == [(traceparent, "acme=1"), (None, None), (None, None)]
    assert trace.get_current_span() is trace.INVALID_SPAN
