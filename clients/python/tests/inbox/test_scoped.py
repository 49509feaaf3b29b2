"""Existing code that uses a scoped session stays in the inbox's transaction. test_property.py mixes these habits at random."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext, suppress
from functools import partial
from random import Random
from typing import Any

import pytest
from celery import Celery
from psycopg import Connection
from sqlalchemy import event, func, select, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.orm import scoped_session

from outbox_client import NotCommitted, NotInTransaction, ReceivedMessage
from outbox_client._coroutines import resolved, run_now
from outbox_client.celery import tasks_in, use_sqlalchemy

from ..clients import Undo, wait
from .conftest import Effects, only
from .libraries import FAILS, new_record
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
@pytest.mark.parametrize("query", [select(Effect), select(func.now()), text("/* all */ (SELECT name FROM effect)")], ids=str)
def test_a_job_that_only_reads_leaves_the_handlers_rows_alone(library: Scoped, effects: Effects, query: Any) -> None:
    async def handler(scoped: Any, _: ReceivedMessage) -> None:
        scoped.add(row := Effect(name="before"))
        await library.run_job(lambda: resolved(scoped.execute(query)))
        row.name = "after"

    assert (library.handle(library.inbox(), new_record(), handler), effects()) == ("handled", ["after"])


@only("flask", "scoped_by_task")
@pytest.mark.parametrize("method", ["expire_all", "expunge_all", "rollback", "begin", "connection", "close"])
def test_a_job_has_a_session_of_its_own(library: Scoped, effects: Effects, method: str) -> None:
    async def handler(scoped: Any, _: ReceivedMessage) -> None:
        scoped.add(row := Effect(name="before"))
        await resolved(scoped.flush())
        row.name = "after"
        await library.run_job(lambda: resolved(getattr(scoped, method)()))

    assert (library.handle(library.inbox(), new_record(), handler), effects()) == ("handled", ["after"])


@only("flask", "scoped_by_task")
def test_a_job_rolls_back_only_its_own_work(library: Scoped, effects: Effects) -> None:
    async def gives_up() -> None:
        await library.enqueue(library.database, "undone")
        await resolved(library.database.rollback())

    async def handler(scoped: Any, message: ReceivedMessage) -> None:
        await library.write_body(scoped, message)
        await library.run_job(gives_up)
        with pytest.raises(DBAPIError):
            await library.run_job(partial(library.execute, scoped, FAILS))

    assert (library.handle(library.inbox(), new_record(), handler), effects()) == ("handled", ["a"])


@only("flask", "scoped_by_task")
def test_a_handlers_rollback_never_loses_what_a_job_has_committed(library: Scoped, effects: Effects) -> None:
    async def handler(scoped: Any, message: ReceivedMessage) -> None:
        await library.execute(scoped, message.text())
        await library.run_job(partial(service, library, "job"))
        await library.write(scoped, "undone")
        await resolved(scoped.rollback())

    with pytest.raises(NotCommitted, match="another app context or task had written"):
        library.handle(library.inbox(), new_record("INSERT INTO effect VALUES ('handler')"), handler)
    assert (library.handle(library.inbox(), new_record("SELECT 1"), handler), effects()) == ("handled", ["job"])


@only("flask", "scoped_by_task")
def test_a_handler_may_roll_back_after_a_job_that_only_read(library: Scoped, effects: Effects) -> None:
    async def reads() -> None:
        await resolved(library.database.get(Effect, "a"))
        await resolved(library.database.commit())

    async def handler(scoped: Any, _: ReceivedMessage) -> None:
        await library.write(scoped, "undone")
        await library.run_job(reads)
        await resolved(scoped.rollback())

    assert (library.handle(library.inbox(), new_record(), handler), effects()) == ("handled", [])


@only("scoped_by_task")
def test_a_task_sees_what_an_earlier_one_has_left_unflushed(library: Scoped, effects: Effects) -> None:
    async def append(letter: str) -> None:
        row = await library.database.scalar(select(Effect))
        row.name += letter

    async def handler(scoped: Any, message: ReceivedMessage) -> None:
        await library.write_body(scoped, message)
        await asyncio.create_task(append("b"))
        await asyncio.create_task(append("c"))

    assert (library.handle(library.inbox(), new_record(), handler), effects()) == ("handled", ["abc"])


@only("flask")
def test_a_job_may_load_a_row_of_the_handler(library: Scoped, effects: Effects) -> None:
    async def job(row: Effect) -> None:
        await library.write(library.database, "first")
        await service(library, f"{row.name} again")

    async def handler(scoped: Any, _: ReceivedMessage) -> None:
        scoped.add(row := Effect(name="a"))
        scoped.commit()
        await library.run_job(partial(job, row))

    assert (library.handle(library.inbox(), new_record(), handler), effects()) == ("handled", ["a", "a again", "first"])


@only("flask", "scoped_by_task")
def test_a_session_with_options_stays_in_the_transaction(library: Scoped, effects: Effects) -> None:
    async def job() -> None:
        library.database(autoflush=False)
        await service(library, "undone")
        raise Undo

    with pytest.raises(Undo):
        library.handle(library.inbox(), new_record(), lambda *_: library.run_job(job))
    assert effects() == []


@only("scoped_by_task")
def test_the_inbox_commits_for_a_task_unless_that_has_failed(library: Scoped, effects: Effects) -> None:
    async def fails() -> None:
        await library.write(library.database, "half")
        raise Undo

    async def handler(scoped: Any, _: ReceivedMessage) -> None:
        await asyncio.create_task(library.write(scoped, "whole"))
        with pytest.raises(Undo):
            await asyncio.create_task(fails())

    assert (library.handle(library.inbox(), new_record(), handler), effects()) == ("handled", ["whole"])


@only("scoped_by_task")
@pytest.mark.parametrize("may_roll_back", [False, True])
def test_parallel_tasks_have_exactly_the_effects_that_they_commit(library: Scoped, effects: Effects, may_roll_back: bool) -> None:
    async def job(name: str, meant: list[str]) -> None:
        random, scoped, uncommitted = Random(name), library.database, list[str]()
        habits = ["read", "read", "write", "enqueue", "savepoint", "commit"] + (["rollback"] if may_roll_back else [])
        for index, step in enumerate([*random.choices(habits, k=4), "commit"]):
            effect = f"{name}.{index}"
            match step:
                case "read":
                    await scoped.scalars(select(Effect))
                case "write" | "enqueue":
                    await getattr(library, step)(scoped, effect)
                    uncommitted.append(effect)
                case "savepoint":
                    async with scoped.begin_nested():
                        scoped.add(Effect(name=effect))
                    uncommitted.append(effect)
                case _:
                    await getattr(scoped, step)()
                    meant += uncommitted if step == "commit" else []
                    uncommitted.clear()

    async def handler(meant: list[str], _: object, message: ReceivedMessage) -> None:
        tasks = asyncio.gather(*(library.run_job(partial(job, f"{message.text()}.{n}", meant)) for n in range(2)))
        await job(f"{message.text()}.handler", meant)
        await tasks

    inbox, acknowledged = library.inbox(), []
    for seed in range(40):
        meant: list[str] = []
        with suppress(NotCommitted):
            library.handle(inbox, new_record(str(seed)), partial(handler, meant))
            acknowledged.append(meant)
        assert effects() == sorted(effect for meant in acknowledged for effect in meant), f"seed {seed}"
    assert len(acknowledged) >= (10 if may_roll_back else 40)


@only("scoped_by_task")
def test_a_row_lock_keeps_parallel_tasks_apart(library: Scoped, owner: Connection[Any]) -> None:
    async def count(number: int) -> None:
        row = await library.database.get(Effect, "counter", with_for_update=True)
        row.once += 1
        await library.database.flush()
        await (library.database.rollback() if number == 2 else library.database.commit())

    async def handler(scoped: Any, _: ReceivedMessage) -> None:
        scoped.add(Effect(name="counter", once=0))
        await scoped.flush()
        await asyncio.gather(*(library.run_job(partial(count, number)) for number in range(5)))

    library.handle(library.inbox(), new_record(), handler)
    assert owner.execute("SELECT once FROM effect").fetchall() == [{"once": 4}]


@only("scoped_by_task")
def test_a_row_lock_outlasts_the_task_that_ran_its_statement(library: Scoped, owner: Connection[Any]) -> None:
    async def count() -> None:
        row = await asyncio.create_task(library.database().get(Effect, "counter", with_for_update=True))
        await asyncio.sleep(0.02)
        row.once += 1
        await library.database.commit()

    async def handler(*_: object) -> None:
        await asyncio.gather(count(), count())

    owner.execute("INSERT INTO effect (name, once) VALUES ('counter', 0)")
    library.handle(library.inbox(), new_record(), handler)
    assert owner.execute("SELECT once FROM effect").fetchall() == [{"once": 2}]


@only("scoped_by_task")
def test_a_failed_task_does_not_roll_back_a_session_that_it_borrowed(library: Scoped, effects: Effects) -> None:
    async def fails(session: Any) -> None:
        await library.write(session, "borrowed")
        raise Undo

    async def handler(scoped: Any, _: ReceivedMessage) -> None:
        await library.write(scoped, "handler")
        with pytest.raises(Undo):
            await asyncio.create_task(fails(library.database()))
        await library.run_job(partial(service, library, "job"))

    assert (library.handle(library.inbox(), new_record(), handler), sorted(effects())) == ("handled", ["borrowed", "handler", "job"])


@only("scoped_by_task")
@pytest.mark.parametrize("closes", [False, True])
def test_a_retry_does_not_see_the_rows_of_a_failed_task(library: Scoped, effects: Effects, closes: bool) -> None:
    async def fails() -> None:
        async with library.database() if closes else nullcontext():
            await library.write(library.database, "invoice")
            raise Undo

    async def handler(scoped: Any, _: ReceivedMessage) -> None:
        with pytest.raises(Undo):
            await asyncio.create_task(fails())
        if not await scoped.get(Effect, "invoice"):
            await service(library, "invoice")

    assert (library.handle(library.inbox(), new_record(), handler), effects()) == ("handled", ["invoice"])


@only("scoped_by_task")
def test_a_writing_task_does_not_wait_behind_one_that_waits_for_it(library: Scoped, effects: Effects) -> None:
    async def child() -> None:
        await library.write(library.database, "b")
        has_written.set()
        await asyncio.sleep(0.02)
        await library.database.commit()

    async def parent() -> None:
        await library.write(library.database, "a")
        task = asyncio.create_task(child())
        await has_written.wait()
        await service(library, "c")
        await task

    async def handler(*_: object) -> None:
        await asyncio.gather(parent(), service(library, "d"))

    has_written = asyncio.Event()
    library.handle(library.inbox(), new_record(), handler)
    assert effects() == ["a", "b", "c", "d"]


@only("scoped_by_task")
@pytest.mark.parametrize(("end", "expected"), [("commits", ["first half", "second half"]), ("raises", []), ("hangs", [])])
def test_the_inbox_never_commits_half_of_a_running_tasks_work(
    library: Scoped, effects: Effects, monkeypatch: pytest.MonkeyPatch, end: str, expected: list[str]
) -> None:
    async def branch() -> None:
        await library.write(library.database, "first half")
        has_written.set()
        await asyncio.sleep(60 if end == "hangs" else 0.02)
        if end == "raises":
            raise Undo
        await service(library, "second half")

    async def handler(*_: object) -> None:
        tasks.append(asyncio.create_task(branch()))
        await has_written.wait()

    has_written, tasks = asyncio.Event(), list[asyncio.Task[None]]()
    if end == "hangs":
        monkeypatch.setattr("outbox_client._inbox.sqlalchemy_turns.WAIT_SECONDS", 0.05)
    with pytest.raises(NotCommitted, match="keeps its transaction open") if end == "hangs" else nullcontext():
        library.handle(library.inbox(), new_record(), handler)
    tasks[0].cancel()
    with suppress(Undo, asyncio.CancelledError):
        wait(tasks[0])
    assert effects() == expected


@only("flask", "scoped_by_task")
def test_a_job_that_raises_leaves_nothing_and_can_be_reported_before_its_rollback(library: Scoped, effects: Effects) -> None:
    async def fails() -> None:
        await library.write(library.database, "half")
        try:
            await library.execute(library.database, FAILS)
        finally:
            await library.run_job(partial(service, library, "report"))

    async def raises() -> None:
        await library.write(library.database, "half")
        raise Undo

    async def handler(*_: object) -> None:
        for job in (fails, raises):
            with pytest.raises((DBAPIError, Undo)):
                await library.run_job(job)

    assert (library.handle(library.inbox(), new_record(), handler), effects()) == ("handled", ["report"])


@only("flask", "scoped_by_task")
def test_a_jobs_schema_map_does_not_move_the_handlers_rows(library: Scoped, effects: Effects) -> None:
    async def handler(scoped: Any, _: ReceivedMessage) -> None:
        await library.run_job(lambda: resolved(scoped.connection(execution_options={"schema_translate_map": {None: "tenant"}})))
        scoped.add(Effect(name="a"))

    assert (library.handle(library.inbox(), new_record(), handler), effects()) == ("handled", ["a"])


@only("scoped_by_task")
def test_a_task_that_outlives_its_handler_goes_on_by_itself(library: Scoped, effects: Effects) -> None:
    async def slow_branch() -> None:
        async with library.database.begin():
            row = await library.database.get(Effect, "a")
            has_read.set()
            await may_go_on.wait()
            row.name = "later"

    async def handler(scoped: Any, message: ReceivedMessage) -> None:
        await library.write_body(scoped, message)
        tasks.append(asyncio.create_task(library.run_job(slow_branch)))
        await has_read.wait()

    has_read, may_go_on, tasks = asyncio.Event(), asyncio.Event(), list[asyncio.Task[None]]()
    assert (library.handle(library.inbox(), new_record(), handler), effects()) == ("handled", ["a"])
    may_go_on.set()
    wait(tasks[0])
    assert effects() == ["later"]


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


@only("flask", "scoped_by_task")
def test_a_jobs_celery_task_commits_with_the_message(library: Scoped, effects: Effects) -> None:
    async def job(name: str) -> None:
        await library.execute(library.database, "SELECT 1")
        app.send_task(name)
        if name == "undone":
            await resolved(library.database.rollback())

    async def handler(scoped: Any, message: ReceivedMessage) -> None:
        use_sqlalchemy(app, strict=True)
        await library.write_body(scoped, message)
        app.send_task("handler")
        await library.run_job(partial(job, "undone"))
        await library.run_job(partial(job, "job"))

    with Celery(broker="memory://", set_as_current=False) as app, tasks_in(library.database):
        assert (library.handle(library.inbox(), new_record(), handler), effects()) == ("handled", ["a", "handler", "job"])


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
