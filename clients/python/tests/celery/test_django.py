"""Which Django transaction a task joins."""

from contextlib import closing, suppress
from functools import partial
from typing import Any
from unittest.mock import patch

import pytest
from asgiref.sync import async_to_sync, sync_to_async
from celery import Celery, current_app
from django.db import IntegrityError, transaction
from django.test import TestCase

from outbox_client import NotInTransaction, install_sql
from outbox_client.celery import send_directly, tasks_in, use_django

from .. import servers
from ..clients import DjangoClient
from ..queues import Queue
from .conftest import FAILS_AT_COMMIT, Counts
from .tasks import note


def test_a_task_outside_a_transaction_or_in_send_directly_goes_to_sqs(database: DjangoClient, counts: Counts) -> None:
    note.delay()
    with database.transaction():
        transaction.on_commit(note.delay, using=database.alias)
        with send_directly():
            note.delay()
        note.delay()
    assert counts() == {"outbox": 1, "direct": 3}


def test_a_task_rolls_back_with_its_savepoint(database: DjangoClient, counts: Counts) -> None:
    with database.transaction(), suppress(InterruptedError), database.transaction():
        note.delay()
        raise InterruptedError
    assert counts() == {"outbox": 0, "direct": 0}


def test_each_dropped_task_is_logged_and_no_other(
    app: Celery, database: DjangoClient, counts: Counts, caplog: pytest.LogCaptureFixture
) -> None:
    with pytest.raises(ZeroDivisionError), database.transaction():
        transaction.on_commit(lambda: 1 / 0, using=database.alias)
        app.send_task("committed")
        savepoint = database.connection.savepoint()
        app.send_task("savepoint")
        transaction.savepoint_rollback(savepoint, using=database.alias)
    with pytest.raises(IntegrityError), database.transaction():
        database.execute(FAILS_AT_COMMIT)
        app.send_task("failed commit")
    with database.transaction():
        app.send_task("close")
        database.connection.close()
    assert [message.split("'")[1] for message in caplog.messages] == ["savepoint", "failed commit", "close"]
    assert counts() == {"outbox": 1, "direct": 0}


def test_a_close_is_noticed_after_a_test_has_patched_it(database: DjangoClient, caplog: pytest.LogCaptureFixture) -> None:
    with patch.object(database.connection, "close"), database.transaction():
        note.delay()
    with database.transaction():
        note.delay()
        database.connection.close()
    assert "closed without a commit" in caplog.text


def test_the_end_of_a_test_case_logs_no_task(app: Celery, database: DjangoClient, caplog: pytest.LogCaptureFixture) -> None:
    case: Any = type("Case", (TestCase,), {"databases": {database.alias}})
    of_class = case._enter_atomics()
    app.send_task("of the class")
    of_test = case._enter_atomics()
    for name in ("kept", "undone"):
        with database.transaction():
            app.send_task(name)
            transaction.set_rollback(name == "undone", using=database.alias)
    case._rollback_atomics(of_test)
    case._rollback_atomics(of_class)
    assert [message.split("'")[1] for message in caplog.messages] == ["undone"]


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


@pytest.mark.parametrize("is_other_outside", [False, True])
@pytest.mark.parametrize("undone", ["neither", "both", "other"])
def test_a_task_that_outlives_another_databases_rollback_is_reported(
    database: DjangoClient, producer_url: str, caplog: pytest.LogCaptureFixture, is_other_outside: bool, undone: str
) -> None:
    with closing(DjangoClient(producer_url, False)) as other:
        outer, inner = (other, database) if is_other_outside else (database, other)
        with outer.transaction(), inner.transaction():
            note.delay()
            transaction.set_rollback(undone != "neither", using=other.alias)
            transaction.set_rollback(undone == "both", using=database.alias)
        assert ("another database's transaction" in caplog.text) == (undone == "other")


def test_a_wrong_database_is_named(app: Celery, database: DjangoClient, counts: Counts, caplog: pytest.LogCaptureFixture) -> None:
    with tasks_in(database.alias), pytest.raises(TypeError, match="but got a str"):  # type: ignore[arg-type]
        note.delay()
    use_django(app, using="misspelt")
    note.delay()
    assert counts() == {"outbox": 0, "direct": 1}
    assert "'misspelt', which is not in DATABASES" in caplog.text


def test_the_current_app_keeps_a_wrapper_of_its_own(app: Celery, producer_url: str, counts: Counts) -> None:
    app.send_task = partial(app.send_task, task_id="wrapped")
    with closing(DjangoClient(producer_url, False)) as database:
        use_django(current_app, using=database.alias)
        with database.transaction():
            assert app.send_task("note").id == "wrapped"
        assert app.send_task("note").id == "wrapped"
    assert counts() == {"outbox": 1, "direct": 1}


def test_a_commit_hook_sends_while_another_databases_block_is_open(database: DjangoClient, producer_url: str, counts: Counts) -> None:
    with closing(DjangoClient(producer_url, False)) as replica, replica.transaction(), database.transaction():
        transaction.on_commit(note.delay, using=database.alias)
    assert counts() == {"outbox": 0, "direct": 1}


def test_async_code_sends_while_another_coroutine_is_inside_atomic(app: Celery, database: DjangoClient, counts: Counts) -> None:
    async def as_channels_does() -> None:
        block = database.transaction()
        await sync_to_async(block.__enter__)()
        app.send_task("note")
        await sync_to_async(block.__exit__)(None, None, None)

    use_django(app, using=database.alias)
    async_to_sync(as_channels_does)()
    assert counts() == {"outbox": 0, "direct": 1}


def test_without_a_usable_outbox_a_task_goes_to_sqs_and_its_data_is_committed(
    app: Celery, empty_url: str, queue: Queue, caplog: pytest.LogCaptureFixture
) -> None:
    def warning_of(client: DjangoClient, first: str = "CREATE TEMPORARY TABLE change () ON COMMIT DROP") -> str:
        caplog.clear()
        use_django(app, using=client.alias)
        with client.transaction():
            client.execute(first)
            note.delay()
            client.execute("SELECT 'the transaction goes on'")
        assert len(queue.take()) == 1
        return caplog.text

    with closing(DjangoClient(empty_url, False)) as owner:
        assert "run the migrations" in warning_of(owner)
        servers.execute(empty_url, install_sql())
        assert warning_of(owner, first="SET TRANSACTION READ ONLY") == ""
        with servers.login(empty_url, "outbox_consumer") as url, closing(DjangoClient(url, False)) as consumer:
            assert "GRANT outbox_producer" in warning_of(consumer)
        servers.execute(empty_url, "ALTER SCHEMA outbox RENAME TO other")
        with owner.configured(schema="other"):
            assert "renamed" in warning_of(owner)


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

    with database.transaction():
        with pytest.raises(NotInTransaction, match="sync_to_async"):
            async_to_sync(send)()
        async_to_sync(sync_to_async(app.send_task))("note")
    async_to_sync(send)()
    assert counts() == {"outbox": 1, "direct": 1}


def test_eager_mode_warns_once(app: Celery, database: DjangoClient, caplog: pytest.LogCaptureFixture) -> None:
    @app.task(shared=False)
    def answer() -> int:
        return 42

    app.conf.task_always_eager = True
    with database.transaction():
        assert [answer.delay().get(), answer.delay().get()] == [42, 42]
    assert caplog.text.count("task_always_eager") == 1
