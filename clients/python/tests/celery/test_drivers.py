"""Tasks that `tasks_in` puts into the transaction of a driver's own connection."""

from collections.abc import Iterator
from contextlib import closing
from typing import Any

import psycopg
import psycopg2
import pytest
from celery import Celery
from sqlalchemy import Engine

from outbox_client import NotInTransaction, Outbox
from outbox_client.celery import tasks_in, use_django, use_sqlalchemy

from ..clients import DjangoClient
from .conftest import Counts


@pytest.fixture(params=[psycopg, psycopg2], ids=["psycopg", "psycopg2"])
def connection(request: pytest.FixtureRequest, app: Celery, engine: Engine, producer_url: str) -> Iterator[Any]:
    use_sqlalchemy(app)
    with closing(request.param.connect(producer_url)) as connection:
        yield connection


def test_a_task_commits_or_rolls_back_with_the_connection(app: Celery, connection: Any, counts: Counts) -> None:
    with tasks_in(connection):
        for end in (connection.rollback, connection.commit):
            app.send_task("receipt")
            end()
        connection.autocommit = True
        with pytest.raises(NotInTransaction):
            app.send_task("receipt")
    assert counts() == {"outbox": 1, "direct": 0}


def test_a_django_app_can_name_a_drivers_connection(app: Celery, connection: Any, database: DjangoClient, counts: Counts) -> None:
    use_django(app, using=database.alias)
    with tasks_in(connection), Outbox().transaction(connection):
        app.send_task("receipt")
    assert counts() == {"outbox": 1, "direct": 0}
