from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

import psycopg
import pytest
from celery import Celery
from sqlalchemy import Engine, create_engine, make_url

from outbox_client.celery import use_django
from outbox_client.testing import enqueued

from .. import servers
from ..clients import DjangoClient
from ..queues import Queue
from .tasks import make_app

Counts = Callable[[], dict[str, int]]
FAILS_AT_COMMIT = "CREATE TEMPORARY TABLE twice (n int UNIQUE INITIALLY DEFERRED); INSERT INTO twice VALUES (1), (1)"


@pytest.fixture
def app(queue: Queue) -> Iterator[Celery]:
    """The current app, whose default queue is `queue`."""
    with make_app(prefix="") as app:
        app.conf.task_default_queue = queue.name
        yield app


@pytest.fixture
def database(app: Celery, producer_url: str) -> Iterator[DjangoClient]:
    """The Django database whose outbox the app uses."""
    with closing(DjangoClient(producer_url, False)) as client:
        use_django(app, using=client.alias)
        yield client


@pytest.fixture
def engine(producer_url: str) -> Iterator[Engine]:
    engine = create_engine(make_url(producer_url).set(drivername="postgresql+psycopg"))
    yield engine
    engine.dispose()


@pytest.fixture(scope="module")
def orders(owner_url: str) -> Iterator[None]:
    """The table of `models.Order`, and a function that writes to it."""
    servers.execute(owner_url, "CREATE TABLE celery_order (id int GENERATED ALWAYS AS IDENTITY, part_of int)")
    servers.execute(owner_url, "GRANT ALL ON celery_order TO PUBLIC")
    servers.execute(
        owner_url, "CREATE FUNCTION celery_write(int) RETURNS void LANGUAGE sql AS 'INSERT INTO celery_order VALUES (DEFAULT, $1)'"
    )
    yield
    servers.execute(owner_url, "DROP TABLE celery_order; DROP FUNCTION celery_write")


@pytest.fixture
def counts(owner: psycopg.Connection[Any], queue: Queue) -> Counts:
    """How many tasks were committed to the outbox, and how many went straight to SQS."""
    return lambda: {"outbox": len(enqueued(owner)), "direct": len(queue.take())}
