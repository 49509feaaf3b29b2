"""Tasks that `tasks_in` puts into the transaction of a driver's own connection."""

from collections.abc import Iterator
from contextlib import closing, suppress
from typing import Any

import psycopg
import psycopg2
import pytest
from celery import Celery
from sqlalchemy import Engine

from outbox_client import Outbox
from outbox_client.celery import tasks_in, use_django, use_sqlalchemy

from ..clients import DjangoClient
from .conftest import FAILS_AT_COMMIT, Counts

DISCONNECTS_AT_COMMIT = "DECLARE last CURSOR WITH HOLD FOR SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(10)"


@pytest.fixture(params=[psycopg, psycopg2], ids=["psycopg", "psycopg2"])
def connection(request: pytest.FixtureRequest, app: Celery, engine: Engine, producer_url: str) -> Iterator[Any]:
    use_sqlalchemy(app, engine, strict=True)
    with closing(request.param.connect(producer_url)) as connection:
        yield connection


def test_a_block_logs_exactly_the_tasks_that_it_rolls_back(
    app: Celery, connection: Any, counts: Counts, caplog: pytest.LogCaptureFixture
) -> None:
    outbox = Outbox()
    with tasks_in(connection):
        with outbox.transaction(connection):
            app.send_task("committed")
            with suppress(LookupError), outbox.transaction(connection):
                app.send_task("in a failed savepoint")
                raise LookupError
        with suppress(LookupError), outbox.transaction(connection):
            with outbox.transaction(connection):
                app.send_task("in a released savepoint")
            raise LookupError
    assert [message.split(": ")[1] for message in caplog.messages] == [
        "the task 'in a failed savepoint' was not sent",
        "the task 'in a released savepoint' was not sent",
    ]
    assert counts() == {"outbox": 1, "direct": 0}


@pytest.mark.parametrize(("sql", "report"), [(FAILS_AT_COMMIT, "was not sent"), (DISCONNECTS_AT_COMMIT, "may not have been sent")])
def test_a_failed_commit_logs_its_task(app: Celery, connection: Any, sql: str, report: str, caplog: pytest.LogCaptureFixture) -> None:
    with suppress(psycopg.Error, psycopg2.Error), tasks_in(connection), Outbox().transaction(connection):
        app.send_task("receipt")
        connection.cursor().execute(sql)
    assert f"the task 'receipt' {report}" in caplog.text


def test_without_a_block_one_warning_says_that_rollbacks_are_not_logged(
    app: Celery, connection: Any, counts: Counts, caplog: pytest.LogCaptureFixture
) -> None:
    for end in (connection.rollback, connection.commit):
        with tasks_in(connection):
            app.send_task("receipt")
        end()
    assert caplog.text.count("the task 'receipt' is dropped without a warning") == 1
    assert counts() == {"outbox": 1, "direct": 0}


def test_a_django_app_can_name_a_drivers_connection(app: Celery, connection: Any, database: DjangoClient, counts: Counts) -> None:
    use_django(app, using=database.alias, strict=True)
    with tasks_in(connection), Outbox().transaction(connection):
        app.send_task("receipt")
    assert counts() == {"outbox": 1, "direct": 0}
