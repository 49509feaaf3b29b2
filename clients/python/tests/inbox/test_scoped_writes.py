"""Postgres says whether a scoped session has written, whatever its statements look like."""

import asyncio
from contextlib import nullcontext
from functools import partial
from typing import Any

import pytest
from psycopg.conninfo import conninfo_to_dict
from sqlalchemy.ext.asyncio import async_scoped_session

from outbox_client import NotCommitted
from outbox_client._coroutines import resolved

from .. import servers
from .conftest import Effects, only
from .libraries import SqlAlchemy, new_record
from .scoped import SCOPED, Scoped
from .test_scoped import service

HIDDEN_WRITE = "SELECT outbox.enqueue('orders', 'hidden', '{}') FROM generate_series(1, 1)"
WRITES = [HIDDEN_WRITE, "CREATE TEMPORARY TABLE scratch () ON COMMIT DROP"]
NO_WRITES = ["SELECT now()", "SELECT FROM effect FOR UPDATE", "SELECT pg_advisory_xact_lock(1)", "DELETE FROM effect WHERE false"]
FOREIGN_TABLE = """
CREATE EXTENSION postgres_fdw;
CREATE SERVER far FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '{host}', port '{port}', dbname '{dbname}');
CREATE USER MAPPING FOR PUBLIC SERVER far OPTIONS (user '{user}', password '{password}', password_required 'false');
CREATE FOREIGN TABLE far_effect (name text) SERVER far OPTIONS (table_name 'effect');
GRANT INSERT ON far_effect TO PUBLIC
"""

with_jobs = only("flask", "scoped_by_task")


def warm_up(library: Scoped, inbox: Any) -> None:
    """Postgres keeps this write in the connection's counts, until it next reports them."""
    library.handle(inbox, new_record("earlier"))


@only(*SCOPED)
@pytest.mark.parametrize("query", [*WRITES, *NO_WRITES])
def test_closing_without_a_commit_fails_the_message_only_after_a_write(library: Scoped, effects: Effects, query: str) -> None:
    warm_up(library, inbox := library.inbox())
    with pytest.raises(NotCommitted, match="without a commit") if query in WRITES else nullcontext():
        library.handle(inbox, new_record(), lambda scoped, _: library.run_job(partial(library.execute, scoped, query)))
    assert effects() == ["earlier"]


@with_jobs
@pytest.mark.parametrize("query", [*WRITES, *NO_WRITES])
def test_a_rollback_across_a_job_fails_the_message_only_after_a_write(library: Scoped, effects: Effects, query: str) -> None:
    async def handler(scoped: Any, _: object) -> None:
        await library.execute(scoped, query)
        await library.run_job(partial(service, library, "job"))
        await resolved(scoped.rollback())

    warm_up(library, inbox := library.inbox())
    with pytest.raises(NotCommitted, match="rolled back after another") if query in WRITES else nullcontext():
        library.handle(inbox, new_record(), handler)
    assert effects() == (["earlier"] if query in WRITES else ["earlier", "job"])


@with_jobs
@pytest.mark.parametrize(("end", "expected"), [("commit", ["hidden"]), ("rollback", [])])
def test_a_write_inside_a_query_ends_with_its_job(library: Scoped, effects: Effects, end: str, expected: list[str]) -> None:
    async def job() -> None:
        await library.execute(library.database, HIDDEN_WRITE)
        await resolved(getattr(library.database, end)())

    async def handler(scoped: Any, _: object) -> None:
        await library.execute(scoped, "SELECT 1")
        await library.run_job(job)
        await resolved(scoped.rollback())

    assert (library.handle(library.inbox(), new_record(), handler), effects()) == ("handled", expected)


@only(*SCOPED)
def test_a_foreign_tables_row_is_a_write(library: Scoped, owner: Any) -> None:
    owner.execute(FOREIGN_TABLE.format(**conninfo_to_dict(owner.info.dsn), password=owner.info.password))
    try:
        job = partial(library.execute, library.database, "INSERT INTO far_effect VALUES ('far')")
        with pytest.raises(NotCommitted, match="without a commit"):
            library.handle(library.inbox(), new_record(), lambda *_: library.run_job(job))
    finally:
        owner.execute("DROP EXTENSION postgres_fdw CASCADE")


@with_jobs
def test_without_track_counts_a_write_is_still_noticed(library: Scoped, effects: Effects, owner: Any, producer_url: str) -> None:
    def handle(query: str) -> object:
        return library.handle(inbox, new_record(), lambda scoped, _: library.run_job(partial(library.execute, scoped, query)))

    name = owner.info.dbname
    owner.execute(f'ALTER DATABASE "{name}" SET track_counts = off')
    try:
        servers.execute(producer_url, "SELECT 1 / (NOT current_setting('track_counts')::boolean)::int")
        inbox = library.inbox()
        with pytest.raises(NotCommitted, match="without a commit"):
            handle(HIDDEN_WRITE)
        assert (handle("SELECT 1"), effects()) == ("handled", [])
    finally:
        owner.execute(f'ALTER DATABASE "{name}" RESET track_counts')


@only("flask")
def test_a_rollback_never_keeps_what_a_raw_cursor_wrote_after_a_job(library: Scoped, effects: Effects) -> None:
    async def handler(scoped: Any, _: object) -> None:
        cursor = scoped.connection().connection.cursor()
        await library.run_job(partial(service, library, "job"))
        cursor.execute("INSERT INTO effect VALUES ('undone')")
        await library.execute(scoped, "SELECT 1")
        scoped.rollback()

    with pytest.raises(NotCommitted, match="rolled back after another"):
        library.handle(library.inbox(), new_record(), handler)
    assert effects() == []


@only("sqlalchemy_psycopg_async")
@pytest.mark.parametrize("has_begun", [False, True])
def test_a_readers_rollback_does_not_undo_a_parallel_copy(library: SqlAlchemy, effects: Effects, has_begun: bool) -> None:
    async def copies() -> None:
        await has_started.wait()
        driver = (await (await scoped.connection()).get_raw_connection()).driver_connection
        has_connection.set()
        await asyncio.sleep(0.05)  # The reader would begin its savepoint now.
        async with driver.cursor().copy("COPY effect (name) FROM STDIN") as rows:
            await rows.write_row(["copied"])
        has_copied.set()
        await asyncio.sleep(0.05)
        await scoped.commit()

    async def reads() -> None:
        if has_begun:
            await library.execute(scoped, "SELECT 1")
        has_started.set()
        await has_connection.wait()
        await library.execute(scoped, "SELECT 1")
        await has_copied.wait()
        await scoped.rollback()

    async def handler(*_: object) -> None:
        await asyncio.gather(copies(), reads())

    has_started, has_connection, has_copied = asyncio.Event(), asyncio.Event(), asyncio.Event()
    scoped: Any = async_scoped_session(library.database, asyncio.current_task)
    library.database = scoped
    assert (library.handle(library.inbox(), new_record(), handler), effects()) == ("handled", ["copied"])
