"""Which Django transaction a task joins."""

import asyncio
import threading
from contextlib import closing, suppress
from functools import partial
from typing import Any

import pytest
from asgiref.sync import async_to_sync, sync_to_async
from celery import Celery, current_app
from django.db import connections, transaction

from outbox_client import NotInTransaction, SetupError, install_sql
from outbox_client.celery import send_directly, tasks_in, use_django

from .. import servers
from ..clients import DjangoClient
from ..queues import Queue
from .conftest import Counts
from .tasks import note


def test_a_task_outside_atomic_or_in_a_commit_hook_is_stored_by_itself(database: DjangoClient, counts: Counts) -> None:
    note.delay()
    with database.transaction():
        transaction.on_commit(note.delay, using=database.alias)
    with suppress(InterruptedError), database.transaction():
        transaction.on_commit(note.delay, using=database.alias)
        raise InterruptedError
    assert counts() == {"outbox": 2, "direct": 0}


def test_a_task_in_send_directly_goes_to_sqs(database: DjangoClient, counts: Counts) -> None:
    with database.transaction():
        with send_directly():
            note.delay()
        note.delay()
    assert counts() == {"outbox": 1, "direct": 1}


@pytest.mark.parametrize("is_async", [False, True])
def test_a_task_that_is_stored_by_itself_wakes_the_relay(app: Celery, database: DjangoClient, queue: Queue, is_async: bool) -> None:
    async def view() -> None:
        app.send_task("note")

    with database.configured(wake_queue_url=queue.url):
        asyncio.run(view()) if is_async else note.delay()
    assert queue.bodies() == ["wake"]


def test_a_task_rolls_back_with_its_savepoint(database: DjangoClient, counts: Counts) -> None:
    with database.transaction(), suppress(InterruptedError), database.transaction():
        note.delay()
        raise InterruptedError
    assert counts() == {"outbox": 0, "direct": 0}


def test_the_commit_wakes_the_relay(database: DjangoClient, queue: Queue) -> None:
    with database.configured(wake_queue_url=queue.url), database.transaction():
        note.delay()
        assert queue.bodies() == []
    assert queue.bodies() == ["wake"]


def test_another_databases_transaction_must_be_chosen(database: DjangoClient, producer_url: str, counts: Counts) -> None:
    with closing(DjangoClient(producer_url, False)) as other, other.transaction():
        with pytest.raises(NotInTransaction, match=other.alias):
            note.delay()
        with tasks_in(other.connection):
            note.delay()
    assert counts() == {"outbox": 1, "direct": 0}


def test_tasks_in_needs_an_atomic_block_except_in_a_commit_hook(database: DjangoClient, counts: Counts) -> None:
    with tasks_in(database.connection):
        with pytest.raises(NotInTransaction, match="no atomic block"):
            note.delay()
        with database.transaction():
            transaction.on_commit(note.delay, using=database.alias)
    assert counts() == {"outbox": 1, "direct": 0}


def test_a_wrong_database_is_named(app: Celery, database: DjangoClient, counts: Counts) -> None:
    with tasks_in(database.alias), pytest.raises(TypeError, match="but got a str"):  # type: ignore[arg-type]
        note.delay()
    use_django(app, using="misspelt")
    with pytest.raises(NotInTransaction, match="'misspelt', which is not in DATABASES"):
        note.delay()
    assert counts() == {"outbox": 0, "direct": 0}


def test_the_current_app_keeps_a_wrapper_of_its_own(app: Celery, producer_url: str, counts: Counts) -> None:
    app.send_task = partial(app.send_task, task_id="wrapped")
    with closing(DjangoClient(producer_url, False)) as database:
        use_django(current_app, using=database.alias)
        with database.transaction():
            assert app.send_task("note").id == "wrapped"
        assert app.send_task("note", use_outbox=False).id == "wrapped"
    assert counts() == {"outbox": 1, "direct": 1}


def test_a_commit_hook_sends_while_another_databases_block_is_open(database: DjangoClient, producer_url: str, counts: Counts) -> None:
    with closing(DjangoClient(producer_url, False)) as replica, replica.transaction(), database.transaction():
        transaction.on_commit(note.delay, using=database.alias)
    assert counts() == {"outbox": 1, "direct": 0}


def test_a_commit_hooks_own_block_on_another_database_raises(database: DjangoClient, producer_url: str, counts: Counts) -> None:
    def hook() -> None:
        with other.transaction():
            note.delay()

    with closing(DjangoClient(producer_url, False)) as other, pytest.raises(NotInTransaction, match=other.alias), database.transaction():
        transaction.on_commit(hook, using=database.alias)
    assert counts() == {"outbox": 0, "direct": 0}


def test_an_unknown_task_raises_in_any_block(app: Celery, database: DjangoClient, producer_url: str, counts: Counts) -> None:
    async def view() -> None:
        app.send_task("not imported")

    use_django(app, using=database.alias, opt_in=True)
    with closing(DjangoClient(producer_url, False)) as other:
        for client, send in ((other, lambda: app.send_task("not imported")), (database, async_to_sync(view))):
            with pytest.raises(NotInTransaction, match="doesn't know the task"), client.transaction():
                send()
    assert counts() == {"outbox": 0, "direct": 0}


@pytest.mark.parametrize("run", [lambda main: asyncio.run(main()), lambda main: async_to_sync(main)()], ids=["asyncio", "async_to_sync"])
def test_async_code_sends_while_another_consumer_is_inside_atomic(app: Celery, database: DjangoClient, counts: Counts, run: Any) -> None:
    is_inside, has_sent = threading.Event(), threading.Event()

    @sync_to_async
    @transaction.atomic(using=database.alias)
    def save(*, waits: bool) -> None:
        if waits:
            is_inside.set()
            assert has_sent.wait(30)

    async def as_channels_does() -> None:
        await save(waits=False)  # This consumer has had a block of its own, on the same connection.
        other = asyncio.ensure_future(save(waits=True))
        await asyncio.to_thread(is_inside.wait, 30)
        try:
            app.send_task("note")
        finally:
            has_sent.set()
        await other
        await sync_to_async(lambda: connections[database.alias].close())()

    run(as_channels_does)
    assert counts() == {"outbox": 1, "direct": 0}


def test_a_read_only_transaction_sends_its_task(database: DjangoClient, counts: Counts) -> None:
    with database.transaction():
        database.execute("SET TRANSACTION READ ONLY")
        note.delay()
        database.execute("SELECT 'the transaction goes on'")
    assert counts() == {"outbox": 0, "direct": 1}


def test_without_a_usable_outbox_a_task_raises_as_a_message_does(app: Celery, empty_url: str, queue: Queue) -> None:
    def assert_refused(client: DjangoClient, advice: str) -> None:
        use_django(app, using=client.alias)
        with pytest.raises(SetupError, match=advice), client.transaction():
            note.delay()

    with closing(DjangoClient(empty_url, False)) as owner:
        assert_refused(owner, "run the migrations")
        servers.execute(empty_url, install_sql())
        with servers.login(empty_url) as url, closing(DjangoClient(url, False)) as stranger:
            assert_refused(stranger, "GRANT outbox_producer TO your_login; GRANT USAGE ON SCHEMA outbox")
        servers.execute(empty_url, "ALTER SCHEMA outbox RENAME TO other")
        with owner.configured(schema="other"):
            assert_refused(owner, "renamed")
    assert queue.bodies() == []


def test_without_autocommit_a_task_needs_atomic(database: DjangoClient, counts: Counts) -> None:
    transaction.set_autocommit(False, using=database.alias)
    with pytest.raises(NotInTransaction, match="autocommit off"):
        note.delay()
    for end in (transaction.rollback, transaction.commit):
        with database.transaction():
            note.delay()
        end(using=database.alias)
    assert counts() == {"outbox": 1, "direct": 0}


def test_async_code_inside_atomic_needs_sync_to_async(app: Celery, database: DjangoClient, counts: Counts) -> None:
    async def send() -> None:
        app.send_task("note")

    async def send_in_own_block() -> None:
        await sync_to_async((block := database.transaction()).__enter__)()
        try:
            await send()
        finally:
            await sync_to_async(block.__exit__)(None, None, None)

    @sync_to_async(thread_sensitive=False)
    def save() -> None:
        with closing(connections[database.alias]), database.transaction():
            pass

    async def send_after_a_threads_block() -> None:
        await save()
        await send()

    with pytest.raises(NotInTransaction, match="sync_to_async"):
        async_to_sync(send_in_own_block)()
    with database.transaction():
        for run in (async_to_sync(send), lambda: asyncio.run(send()), async_to_sync(send_after_a_threads_block)):
            with pytest.raises(NotInTransaction, match="sync_to_async"):
                run()
        async_to_sync(sync_to_async(app.send_task))("note")
    async_to_sync(send)()
    assert counts() == {"outbox": 2, "direct": 0}


def test_eager_mode_warns_once(app: Celery, database: DjangoClient, caplog: pytest.LogCaptureFixture) -> None:
    @app.task(shared=False)
    def answer() -> int:
        return 42

    app.conf.task_always_eager = True
    with database.transaction():
        assert [answer.delay().get(), answer.delay().get()] == [42, 42]
    assert caplog.text.count("task_always_eager") == 1
