"""Jobs that raise, change a setting or have another engine. tests/oracle compares random ones with a run that has no inbox."""

import asyncio
from contextlib import nullcontext, suppress
from functools import partial
from typing import Any

import pytest
from celery import Celery
from flask import Flask
from sqlalchemy import func, insert, select, text
from sqlalchemy.orm import Session

from outbox_client import NotCommitted, ReceivedMessage
from outbox_client._coroutines import resolved
from outbox_client.celery import tasks_in, use_sqlalchemy

from ..clients import Undo
from .conftest import Effects, only
from .libraries import entered, new_record
from .scoped import InFlask, Scoped
from .test_frameworks import Effect
from .test_scoped import service

ENQUEUES = "SELECT outbox.enqueue('orders', 'by a function', '{}')"


def handle_job_that_raises(library: Scoped, *steps: Any, closes: bool = False) -> object:
    async def job() -> None:
        async with entered(library.database() if closes else nullcontext()):
            for step in steps:
                await resolved(step())
            raise Undo

    async def handler(*_: object) -> None:
        with suppress(Undo):
            await library.run_job(job)

    return library.handle(library.inbox(), new_record(), handler)


@only("flask", "scoped_by_task")
@pytest.mark.parametrize("closes", [False, True])
@pytest.mark.parametrize("query", [ENQUEUES, f"{ENQUEUES} FROM generate_series(1, 1)"])
def test_a_job_that_raises_leaves_nothing_that_a_function_wrote(library: Scoped, effects: Effects, closes: bool, query: str) -> None:
    outcome = handle_job_that_raises(library, partial(library.execute, library.database, query), closes=closes)
    assert (outcome, effects()) == ("handled", [])


@only("flask", "scoped_by_task")
def test_a_job_that_raises_never_undoes_an_inner_jobs_commit_nor_keeps_a_functions_write(library: Scoped, effects: Effects) -> None:
    def handle(query: str) -> object:
        commits = partial(library.run_job, partial(service, library, "inner"))
        return handle_job_that_raises(library, partial(library.execute, library.database, query), commits)

    with pytest.raises(NotCommitted, match="rolled back after another"):
        handle(ENQUEUES)
    assert (handle("SELECT count(*) FROM effect"), effects()) == ("handled", ["inner"])


@only("flask", "scoped_by_task")
@pytest.mark.parametrize(("query", "expected"), [("SELECT 1", ["report"]), (ENQUEUES, [])])
def test_a_job_that_raises_keeps_its_celery_task_unless_it_has_written(
    library: Scoped, effects: Effects, query: str, expected: list[str]
) -> None:
    with Celery(broker="memory://", set_as_current=False) as app, tasks_in(library.database):
        outcome = handle_job_that_raises(
            library,
            lambda: use_sqlalchemy(app, strict=True),
            partial(library.execute, library.database, query),
            lambda: app.send_task("report"),
        )
    assert (outcome, effects()) == ("handled", expected)


@only("flask")
def test_a_job_under_a_second_flask_app_may_only_read(library: InFlask, effects: Effects) -> None:
    async def handler(app: Flask, _: object, message: ReceivedMessage) -> None:
        with app.app_context():
            await library.execute(library.database, message.text())
            library.database.commit()

    db, second = library.app.extensions["sqlalchemy"], Flask(__name__)
    second.config.update(library.app.config)
    db.init_app(second)
    inbox = library.inbox()
    with pytest.raises(NotCommitted, match="create_app"):
        library.handle(inbox, new_record(ENQUEUES), partial(handler, second))
    assert (library.handle(inbox, new_record("SELECT 1"), partial(handler, second)), effects()) == ("handled", [])
    assert (library.handle(inbox, new_record(ENQUEUES), partial(handler, library.app)), effects()) == ("handled", ["by a function"])
    with second.app_context():
        db.engine.dispose()


@only("flask")
def test_a_jobs_connection_for_a_named_engine_is_the_inboxs(library: InFlask, effects: Effects) -> None:
    async def job(name: str) -> None:
        engine = library.app.extensions["sqlalchemy"].engine
        library.database.connection(bind_arguments={"bind": engine}).execute(insert(Effect).values(name=name))
        library.database.commit()

    async def handler(_: object, message: ReceivedMessage) -> None:
        await library.run_job(partial(job, message.text()))
        int(message.text())

    library.consume(library.inbox(), [new_record("no number"), new_record("1")], handler)
    assert effects() == ["1"]


@only("scoped_by_task")
@pytest.mark.parametrize(
    "statement",
    [
        text("/* A comment */ set local statement_timeout = '1min'"),
        text("SELECT set_config('lock_timeout', '1min', true)"),
        select(func.set_config("statement_timeout", "1min", True)),
    ],
    ids=["SET", "literal", "parameter"],
)
def test_tasks_that_only_set_a_timeout_run_in_parallel(library: Scoped, monkeypatch: pytest.MonkeyPatch, statement: Any) -> None:
    async def meets(own: asyncio.Event, other: asyncio.Event) -> None:
        await library.database.execute(statement)
        own.set()
        await other.wait()

    async def handler(*_: object) -> None:
        events = asyncio.Event(), asyncio.Event()
        await asyncio.gather(*(library.run_job(partial(meets, *order)) for order in (events, events[::-1])))

    monkeypatch.setattr("outbox_client._inbox.sqlalchemy_turns.WAIT_SECONDS", 0)
    assert library.handle(library.inbox(), new_record(), handler) == "handled"


@only("flask", "scoped_by_task")
@pytest.mark.parametrize("sets", ["SET LOCAL app.tenant = '{}'", "SELECT set_config('app.tenant', '{}', true)"])
def test_a_handler_never_runs_a_statement_under_its_jobs_tenant(library: Scoped, effects: Effects, sets: str) -> None:
    async def job(tenant: str) -> None:
        await library.execute(library.database, sets.format(tenant))
        await service(library, "job")

    async def handler(scoped: Any, message: ReceivedMessage) -> None:
        await library.execute(scoped, "SET LOCAL app.tenant = 'a'")
        await library.run_job(partial(job, message.text()))
        if message.text() == "set again":
            await library.execute(scoped, "SET LOCAL app.tenant = 'a'")
        with suppress(NotCommitted):
            await library.execute(scoped, "INSERT INTO effect VALUES (current_setting('app.tenant'))")

    with pytest.raises(NotCommitted, match="changed or undone its setting"):
        library.handle(library.inbox(), new_record("b"), handler)
    assert [library.handle(library.inbox(), new_record(it), handler) for it in ("a", "set again")] == ["handled"] * 2
    assert effects() == ["a", "a", "job", "job"]


class OwnSession(Session):
    def execute(self, *args: Any, **kwargs: Any) -> Any:
        return Session.execute(self, *args, **kwargs)

    def run(self, statement: Any) -> Any:
        return super().execute(statement)


@only("scoped_by_task")
@pytest.mark.parametrize("method", ["execute", "run"])
def test_the_methods_of_an_applications_session_class_work_in_their_own_savepoint(library: Scoped, effects: Effects, method: str) -> None:
    async def job() -> None:
        await library.database().run_sync(lambda session: getattr(session, method)(select(Effect)))
        library.database.add(Effect(name="undone"))
        await library.database.flush()
        await library.database.rollback()

    library.database.session_factory.configure(sync_session_class=OwnSession)
    assert (library.handle(library.inbox(), new_record(), lambda *_: library.run_job(job)), effects()) == ("handled", [])
