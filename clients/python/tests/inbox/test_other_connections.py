"""A handler's write through another connection of SQLAlchemy or Django would commit at every delivery, so it fails the message."""

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, nullcontext, suppress
from typing import Any

import pytest
from asgiref.sync import sync_to_async
from django.db import DataError, connections, transaction
from sqlalchemy import event, text

from outbox_client import NotCommitted, ReceivedMessage
from outbox_client._coroutines import resolved

from .. import servers
from ..clients import DjangoClient, wait
from .conftest import Effects, only
from .libraries import FAILS, LIBRARIES, TABLE, Library, SqlAlchemy, entered, new_record

INSERT = "INSERT INTO effect VALUES ('other')"
WRITES = [INSERT, "SELECT outbox.enqueue('orders', 'other', '{}') FROM generate_series(1, 1)", f"WITH it AS ({INSERT}) SELECT 1"]
READS = [
    "SELECT * FROM effect",
    "SELECT * FROM effect FOR UPDATE",
    "DELETE FROM effect WHERE false",
    "CREATE TEMPORARY TABLE scratch ON COMMIT DROP AS SELECT * FROM effect",
]
# The inbox's library, and that of the other connection
PAIRS = [
    ("sqlalchemy_psycopg", "sqlalchemy_psycopg2"),
    ("sqlalchemy_asyncpg", "sqlalchemy_asyncpg"),
    ("asyncpg", "sqlalchemy_psycopg_async"),
    ("psycopg", "sqlalchemy_psycopg"),
    ("django", "sqlalchemy_psycopg"),
    ("django", "django"),
    ("psycopg2", "django"),
]
with_each_pair = pytest.mark.parametrize(("name", "others_name"), PAIRS)


@pytest.fixture
def other(others_name: str, pooled_url: str) -> Iterator[Library]:
    """Its URL differs from the inbox's."""
    with closing(LIBRARIES[others_name](pooled_url, True)) as library:
        yield library


async def commit_on(library: Library, *statements: str) -> None:
    is_django = not isinstance(library, SqlAlchemy)
    async with entered(transaction.atomic(library.database) if is_django else library.database.begin()) as session:
        for sql in statements:
            await library.execute(connections[library.database] if is_django else session, sql)


@with_each_pair
def test_a_write_fails_the_message_even_if_its_error_is_caught(library: Library, other: Library, effects: Effects) -> None:
    async def handler(tx: Any, message: ReceivedMessage) -> None:
        await library.write(tx, "own")
        with suppress(Exception) if is_caught else nullcontext():
            await commit_on(other, message.text())

    inbox = library.inbox()
    for is_caught in (False, True):  # noqa: B007
        for sql in WRITES:
            with pytest.raises(NotCommitted, match="through another connection"):
                library.handle(inbox, new_record(sql), handler)
    assert effects() == []
    assert (library.handle(inbox, new_record(READS[0]), handler), effects()) == ("handled", ["own"])


@with_each_pair
def test_reads_and_locks_keep_working(library: Library, other: Library, owner: Any) -> None:
    async def handler(*_: object) -> None:
        for sql in READS:
            await commit_on(other, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", sql)

    owner.execute(INSERT)
    assert library.handle(library.inbox(), new_record(), handler) == "handled"


@with_each_pair
def test_a_write_to_another_database_keeps_working(library: Library, others_name: str, empty_url: str) -> None:
    servers.execute(empty_url, TABLE)
    with closing(LIBRARIES[others_name](empty_url, False)) as other:
        assert library.handle(library.inbox(), new_record(), lambda *_: commit_on(other, INSERT)) == "handled"
    servers.execute(empty_url, "SELECT 1 / count(*) FROM effect")


@with_each_pair
def test_a_second_inbox_in_a_handler_commits_once(library: Library, other: Library, effects: Effects) -> None:
    async def handler(_: object, message: ReceivedMessage) -> None:
        await resolved(inner.handle(message, other.native(other.write_body)))
        if failures:
            raise failures.pop()

    inbox, inner, record, failures = library.inbox(), other.inbox("shipping"), new_record(), [TimeoutError()]
    with pytest.raises(TimeoutError):
        library.handle(inbox, record, handler)
    assert (library.handle(inbox, record, handler), effects()) == ("handled", ["a"])


@only("sqlalchemy_psycopg", "sqlalchemy_psycopg2", "sqlalchemy_asyncpg")
def test_autocommit_records_progress_on_purpose(library: SqlAlchemy, effects: Effects) -> None:
    async def handler(*_: object) -> None:
        async with entered(library.engine.execution_options(isolation_level="AUTOCOMMIT").begin()) as connection:
            await library.execute(connection, INSERT)

    assert (library.handle(library.inbox(), new_record(), handler), effects()) == ("handled", ["other"])


@only("sqlalchemy_psycopg")
def test_a_write_that_is_rolled_back_or_has_failed_fails_no_message(library: SqlAlchemy, effects: Effects) -> None:
    def handler(*_: object) -> None:
        with library.engine.begin() as connection, connection.begin_nested() as savepoint:
            connection.execute(text(INSERT))
            savepoint.rollback()
        with library.engine.begin() as connection, suppress(Exception):
            connection.execute(text(INSERT))
            connection.execute(text(FAILS))

    assert (library.inbox().handle(new_record(), handler), effects()) == ("handled", [])


@only("sqlalchemy_psycopg")
def test_a_listener_of_the_last_commit_is_part_of_the_handler(library: SqlAlchemy, effects: Effects) -> None:
    def listener(_: object) -> None:
        with suppress(NotCommitted), library.engine.begin() as connection:
            connection.execute(text(INSERT))

    event.listen(library.database, "after_commit", listener)
    with pytest.raises(NotCommitted, match="through another connection"):
        library.handle(library.inbox(), new_record())
    assert effects() == []


@only("sqlalchemy_asyncpg")
def test_a_task_that_outlives_its_handler_may_write(library: SqlAlchemy, effects: Effects) -> None:
    async def handler(*_: object) -> None:
        tasks.append(asyncio.create_task(commit_on(library, INSERT)))

    tasks: list[asyncio.Task[None]] = []
    assert library.handle(library.inbox(), new_record(), handler) == "handled"
    wait(tasks[0])
    assert effects() == ["other"]


@only("django")
def test_under_asyncio_run_django_may_only_read(library: Library, effects: Effects) -> None:
    def execute(sql: str) -> None:
        with connections[library.database].cursor() as cursor:
            with pytest.raises(DataError):
                cursor.execute(FAILS)
            cursor.execute(sql)

    def handler(message: ReceivedMessage) -> None:
        asyncio.run(sync_to_async(execute, thread_sensitive=False, executor=thread)(message.text()))

    inbox = library.inbox()
    with ThreadPoolExecutor(1) as thread:
        for sql in WRITES:
            with pytest.raises(NotCommitted, match="async_to_sync"):
                inbox.handle(new_record(sql), handler)
        assert ([inbox.handle(new_record(sql), handler) for sql in READS], effects()) == (["handled"] * len(READS), [])
        thread.submit(execute, INSERT).result()
        thread.submit(connections.close_all).result()
    assert effects() == ["other"]


@only("django")
def test_djangos_commit_hooks_may_write_through_any_connection(library: Library, producer_url: str, effects: Effects) -> None:
    with closing(DjangoClient(producer_url, False)) as other:
        library.inbox().handle(new_record(), lambda _: transaction.on_commit(lambda: other.execute(INSERT), library.database))
    assert effects() == ["other"]
