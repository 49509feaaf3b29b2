"""Existing code that uses a scoped session stays in the inbox's transaction. test_property.py mixes these habits at random."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Any

import pytest
from psycopg import Connection
from sqlalchemy import event, func, select, text
from sqlalchemy.orm import scoped_session

from outbox_client import NotCommitted, NotInTransaction, ReceivedMessage
from outbox_client._coroutines import resolved, run_now

from ..clients import Undo, wait
from .conftest import Effects, only
from .libraries import new_record
from .scoped import SCOPED, Scoped
from .test_frameworks import Effect


async def service(library: Scoped, name: str) -> None:
    await library.write(library.database, name)
    await resolved(library.database.commit())


@only(*SCOPED)
def test_jobs_that_commit_and_remove_their_session_take_effect_once(library: Scoped, effects: Effects) -> None:
    async def handler(_: object, message: ReceivedMessage) -> None:
        await library.run_job(partial(service, library, "first"))
        await library.run_job(partial(service, library, "second"))
        if failures:
            raise failures.pop()

    inbox, record, failures = library.inbox(), new_record(), [Undo()]
    with pytest.raises(Undo):
        library.handle(inbox, record, handler)
    assert effects() == []
    assert (library.handle(inbox, record, handler), effects()) == ("handled", ["first", "second"])


@only(*SCOPED)
def test_a_job_that_discards_its_work_fails_the_message(library: Scoped, effects: Effects) -> None:
    with pytest.raises(NotCommitted, match="without a commit"):
        library.handle(library.inbox(), new_record(), lambda scoped, _: library.run_job(partial(library.write, scoped, "lost")))
    assert effects() == []


@only("flask", "scoped_by_task")
@pytest.mark.parametrize("query", [select(Effect), select(func.now()), text("SELECT name FROM effect")], ids=str)
def test_a_job_that_only_reads_leaves_the_handlers_rows_alone(library: Scoped, effects: Effects, query: Any) -> None:
    async def handler(scoped: Any, _: ReceivedMessage) -> None:
        scoped.add(row := Effect(name="before"))
        await library.run_job(lambda: resolved(scoped.execute(query)))
        row.name = "after"

    assert (library.handle(library.inbox(), new_record(), handler), effects()) == ("handled", ["after"])


@only("flask", "scoped_by_task")
def test_a_write_that_looks_like_a_text_query_is_not_lost(library: Scoped, owner: Connection[Any]) -> None:
    query = text("SELECT outbox.enqueue('orders', 'next', '{}') FROM generate_series(1, 1)")
    library.handle(library.inbox(), new_record(), lambda scoped, _: library.run_job(lambda: resolved(scoped.execute(query))))
    assert owner.execute("SELECT message_type FROM outbox.message").fetchall() == [{"message_type": "next"}]


@only("flask", "scoped_by_task")
@pytest.mark.parametrize("method", ["expire_all", "expunge_all"])
def test_a_job_may_clear_only_its_own_rows(library: Scoped, effects: Effects, method: str) -> None:
    async def clears() -> None:
        getattr(library.database, method)()

    async def handler(scoped: Any, message: ReceivedMessage) -> None:
        await library.run_job(clears)
        scoped.add(row := Effect(name="before"))
        await resolved(scoped.flush())
        row.name = "after"
        if message.text() == "clears again":
            await library.run_job(clears)

    with pytest.raises(NotCommitted, match="only its own rows"):
        library.handle(library.inbox(), new_record("clears again"), handler)
    assert (library.handle(library.inbox(), new_record(), handler), effects()) == ("handled", ["after"])


@only("flask", "scoped_by_task")
def test_a_job_may_roll_back_only_its_own_work(library: Scoped, effects: Effects) -> None:
    async def gives_up() -> None:
        await library.write(library.database, "undone")
        await resolved(library.database.rollback())

    async def handler(scoped: Any, message: ReceivedMessage) -> None:
        await library.write_body(scoped, message)
        if message.text() == "committed":
            await resolved(scoped.commit())
        await library.run_job(gives_up)

    with pytest.raises(NotCommitted, match="with it other work"):
        library.handle(library.inbox(), new_record("uncommitted"), handler)
    assert (library.handle(library.inbox(), new_record("committed"), handler), effects()) == ("handled", ["committed"])


@only("scoped_by_task")
@pytest.mark.parametrize("fails", [False, True])
def test_a_task_that_starts_after_its_handler_gets_its_own_session(library: Scoped, effects: Effects, fails: bool) -> None:
    def start(name: str) -> None:
        tasks.append(asyncio.create_task(library.run_job(partial(service, library, name))))

    async def handler(scoped: Any, message: ReceivedMessage) -> None:
        await library.write_body(scoped, message)
        event.listen(scoped().sync_session, "after_commit", lambda _: start("by a listener"))
        start("later")
        if fails:
            raise Undo

    tasks: list[asyncio.Task[None]] = []
    with suppress(Undo):
        library.handle(library.inbox(), new_record(), handler)
    for task in tasks:
        wait(task)
    assert effects() == (["later"] if fails else ["a", "by a listener", "later"])


@only("scoped_by_task")
def test_a_task_whose_first_half_was_rolled_back_cannot_commit_the_second(library: Scoped, effects: Effects) -> None:
    async def slow_branch() -> None:
        await library.write(library.database, "first half")
        has_written.set()
        await may_go_on.wait()
        await service(library, "second half")

    async def handler(*_: object) -> None:
        tasks.append(asyncio.create_task(slow_branch()))
        await has_written.wait()
        raise Undo

    has_written, may_go_on, tasks = asyncio.Event(), asyncio.Event(), list[asyncio.Task[None]]()
    with pytest.raises(Undo):
        library.handle(library.inbox(), new_record(), handler)
    may_go_on.set()
    with pytest.raises(NotInTransaction):
        wait(tasks[0])
    assert effects() == []


@only("scoped_by_thread")
def test_a_thread_in_the_handlers_scope_shares_its_session(library: Scoped, effects: Effects) -> None:
    async def handler(*_: object) -> None:
        with ThreadPoolExecutor(1) as thread:
            thread.submit(run_now, service(library, "undone")).result()
        raise Undo

    library.database = scoped_session(library.database.session_factory, lambda: "one for all")
    with pytest.raises(Undo):
        library.handle(library.inbox(), new_record(), handler)
    assert effects() == []
