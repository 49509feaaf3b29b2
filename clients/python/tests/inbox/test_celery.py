"""In a handler, every Celery task must say which way it goes, and a session's commit is only a savepoint."""

import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from functools import partial
from typing import Any
from uuid import uuid4

import pytest
from celery import Celery
from django.db import transaction
from sqlalchemy import event

from outbox_client import NotCommitted, NotInTransaction, ReceivedMessage
from outbox_client._coroutines import resolved
from outbox_client.celery import send_directly, tasks_in, use_django, use_sqlalchemy
from outbox_client.testing import enqueued

from ..celery.tasks import do_nothing
from ..clients import Undo
from .conftest import Effects, only
from .libraries import LIBRARIES, Library, new_record
from .scoped import SCOPED, Scoped

SESSIONS = ["sqlalchemy_psycopg", "sqlalchemy_asyncpg", *SCOPED]
DEADLOCKS = "DO 'BEGIN RAISE deadlock_detected; END'"


@pytest.fixture
def app(library: Library, name: str) -> Iterator[Celery]:
    with Celery(broker="memory://", set_as_current=False, task_default_queue=uuid4().hex) as app:
        use_django(app, using=library.database, opt_in=True, strict=True) if name == "django" else use_sqlalchemy(app, strict=True)
        app.task(name="plain", shared=False)(do_nothing)
        yield app


@pytest.fixture
def n_direct(app: Celery) -> Iterator[Callable[[], int]]:
    with app.connection_for_read() as broker:
        yield broker.SimpleQueue(app.conf.task_default_queue).qsize


@only("psycopg", "sqlalchemy_psycopg", "sqlalchemy_asyncpg", "django")
@pytest.mark.parametrize("task", ["plain", "of another service"])
def test_a_task_that_says_nothing_fails_the_message(library: Library, app: Celery, effects: Effects, n_direct: Any, task: str) -> None:
    async def handler(tx: Any, message: ReceivedMessage) -> None:
        await library.write_body(tx, message)
        with suppress(Exception):
            app.send_task(task)

    with pytest.raises(NotCommitted, match=rf"'{task}' would leave before.*tasks_in.*send_directly"):
        library.handle(library.inbox(), new_record(), handler)
    assert (effects(), n_direct()) == ([], 0)


@only("psycopg", "sqlalchemy_psycopg", "sqlalchemy_asyncpg", "django")
def test_a_task_may_choose_either_way(library: Library, app: Celery, effects: Effects, n_direct: Any) -> None:
    async def handler(tx: Any, _: object) -> None:
        with tasks_in(tx):
            app.send_task("plain")
        with send_directly():
            app.send_task("plain")
        app.send_task("plain", use_outbox=False)
        app.task(name="direct", shared=False, use_outbox=False)(do_nothing).delay()

    library.handle(library.inbox(), new_record(), handler)
    assert (effects(), n_direct()) == (["plain"], 3)


@only("django")
def test_a_task_in_djangos_commit_hook_follows_the_inboxs_commit(library: Library, app: Celery, effects: Effects, n_direct: Any) -> None:
    async def handler(*_: object) -> None:
        for choice in (None, True):
            transaction.on_commit(partial(app.send_task, "plain", use_outbox=choice), library.database)

    library.handle(library.inbox(), new_record(), handler)
    assert (effects(), n_direct()) == (["plain"], 1)


@only("django")
def test_django_stores_no_task_beside_another_librarys_handler(library: Library, app: Celery, producer_url: str, effects: Effects) -> None:
    with (
        closing(LIBRARIES["psycopg"](producer_url, False)) as driver,
        pytest.raises(NotInTransaction, match=r"before the handler.*tasks_in"),
    ):
        driver.handle(driver.inbox(), new_record(), lambda *_: resolved(app.send_task("plain", use_outbox=True)))
    assert effects() == []


@only("sqlalchemy_psycopg", "sqlalchemy_asyncpg")
def test_a_sessions_commit_listener_is_part_of_the_handler(library: Library, app: Celery, n_direct: Any) -> None:
    async def handler(session: Any, _: object) -> None:
        event.listen(getattr(session, "sync_session", session), "after_commit", lambda _: app.send_task("plain"))

    with pytest.raises(NotCommitted, match="would leave before"):
        library.handle(library.inbox(), new_record(), handler)
    assert n_direct() == 0


NOT_SET_UP = """
import functools, sys, celery, psycopg
from outbox_client import Inbox, Message, testing

app, record = celery.Celery(broker="memory://"), testing.sqs_record(Message("orders", "placed", {}))
Inbox(functools.partial(psycopg.connect, sys.argv[1], autocommit=True), "billing").handle(record, lambda *_: app.send_task("mail"))
"""


def test_the_rule_also_holds_for_a_program_that_never_sets_celery_up(producer_url: str) -> None:
    printed = subprocess.run([sys.executable, "-c", NOT_SET_UP, producer_url], capture_output=True, text=True, check=False).stderr
    assert "NotCommitted: the task 'mail' would leave before" in printed


@only(*SESSIONS)
@pytest.mark.parametrize("reads", [False, True])
@pytest.mark.parametrize("end", ["commit", "rollback", "close", None])
def test_a_task_after_a_commit_is_stored_once(
    library: Library, app: Celery, effects: Effects, n_direct: Any, reads: bool, end: str
) -> None:
    async def handler(session: Any, message: ReceivedMessage) -> None:
        await library.write_body(session, message)
        await resolved(session.commit())
        with tasks_in(session):
            app.send_task("first")
            if reads:
                await library.execute(session, "SELECT 1")
            app.send_task("second")
        if end == "rollback":
            await library.write(session, "undone")
        if end and (end != "close" or isinstance(library, Scoped)):  # Another session counts `delay` as a change.
            await resolved(getattr(session, end)())

    library.handle(library.inbox(), new_record(), handler)
    assert (effects(), n_direct()) == (["a", "first", "second"], 0)


@only(*SESSIONS)
def test_tasks_before_and_after_commits_keep_their_order(library: Library, app: Celery, owner: Any) -> None:
    async def handler(session: Any, message: ReceivedMessage) -> None:
        with tasks_in(session):
            for number in range(2):
                await library.write_body(session, message)
                app.send_task(f"before {number}")
                await resolved(session.commit())
                app.send_task(f"after {number}")

    library.handle(library.inbox(), new_record(), handler)
    assert [it.message_type for it in enqueued(owner)] == ["before 0", "after 0", "before 1", "after 1"]


@only("flask", "scoped_by_task")
def test_a_task_follows_the_commits_and_changes_of_its_own_session(library: Scoped, app: Celery, effects: Effects) -> None:
    async def job() -> None:
        await library.write(library.database, "job")
        await resolved(library.database.commit())
        app.send_task("of the job")
        await library.write(library.database, "undone")
        raise Undo

    async def handler(scoped: Any, message: ReceivedMessage) -> None:
        await library.write_body(scoped, message)
        await resolved(scoped.commit())
        await library.execute(scoped, "SELECT 1")
        with suppress(Undo):
            await library.run_job(job)
        await library.write(scoped, "undone")
        app.send_task("of the undone row")
        await resolved(scoped.rollback())

    with tasks_in(library.database):
        library.handle(library.inbox(), new_record(), handler)
    assert effects() == ["a", "job", "of the job"]


@only("flask", "scoped_by_task")
def test_a_job_keeps_its_task_after_a_write_that_matched_no_row(library: Scoped, app: Celery, effects: Effects) -> None:
    async def job() -> None:
        await library.execute(library.database, "DELETE FROM effect WHERE false")
        app.send_task("report")

    async def handler(scoped: Any, _: object) -> None:
        await library.run_job(job)
        await resolved(scoped.rollback())

    with tasks_in(library.database):
        library.handle(library.inbox(), new_record(), handler)
    assert effects() == ["report"]


@only(*SESSIONS, "django")
def test_a_retry_in_place_neither_doubles_nor_loses_a_task(
    library: Library, name: str, app: Celery, effects: Effects, n_direct: Any
) -> None:
    async def handler(tx: Any, message: ReceivedMessage) -> None:
        with tasks_in(tx):
            await library.write_body(tx, message)
            app.send_task("before")
            if name != "django":
                await resolved(tx.commit())
            app.send_task("after")
        await library.execute(tx, statements.pop(0))
        if name != "django":
            await resolved(tx.rollback())

    statements = [DEADLOCKS, DEADLOCKS, "SELECT 1"]
    assert library.handle(library.inbox(), new_record(), handler) == "handled"
    assert (statements, effects(), n_direct()) == ([], ["a", "after", "before"], 0)
