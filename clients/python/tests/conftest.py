import os
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import boto3
import django
import psycopg
import pytest
from django.conf import settings
from psycopg.rows import dict_row

from outbox_client import install_sql, testing

from . import servers
from .clients import CLIENTS, Client
from .local_servers import Clone, clone_in
from .queues import Queue
from .standby import Pair, primary_and_standby

settings.configure(INSTALLED_APPS=["outbox_client.django"], DATABASES={"default": {}})
django.setup()


@pytest.fixture(scope="session")
def owner_url() -> Iterator[str]:
    with servers.empty_database() as url:
        servers.execute(url, install_sql())
        yield url


@pytest.fixture(scope="session")
def producer_url(owner_url: str) -> Iterator[str]:
    with servers.login(owner_url, "outbox_producer", "outbox_consumer") as url:
        yield url


@pytest.fixture(scope="session")
def pooled_url(producer_url: str) -> Iterator[str]:
    with servers.pgbouncer(producer_url) as url:
        yield url


@pytest.fixture(scope="session")
def owner_connection(owner_url: str) -> Iterator[psycopg.Connection[Any]]:
    with psycopg.connect(owner_url, autocommit=True, row_factory=dict_row, prepare_threshold=None) as connection:
        yield connection


@pytest.fixture
def owner(owner_connection: psycopg.Connection[Any]) -> psycopg.Connection[Any]:
    """The owner's connection to an empty outbox."""
    testing.clear(owner_connection)
    return owner_connection


@pytest.fixture(scope="module", params=[f"{name}-{route}" for name in CLIENTS for route in ("direct", "pgbouncer")])
def client(request: pytest.FixtureRequest, producer_url: str, pooled_url: str) -> Iterator[Client]:
    """Each library with a producer's login, directly and through PgBouncer."""
    name, route = request.param.split("-")
    with closing(CLIENTS[name](pooled_url if route == "pgbouncer" else producer_url, route == "pgbouncer")) as client:
        yield client


@pytest.fixture(scope="module", params=CLIENTS)
def owners_client(request: pytest.FixtureRequest, owner_url: str) -> Iterator[Client]:
    with closing(CLIENTS[request.param](owner_url, False)) as client:
        yield client


@pytest.fixture(scope="session")
def replicated() -> Iterator[Pair]:
    """Servers with the outbox, and the table of `celery.routing.Sale`."""
    with primary_and_standby(f"{install_sql()}; CREATE TABLE sale (id serial PRIMARY KEY, number int UNIQUE INITIALLY DEFERRED)") as pair:
        yield pair


@pytest.fixture
def empty_url() -> Iterator[str]:
    with servers.empty_database() as url:
        yield url


@pytest.fixture(scope="session")
def sqs() -> Any:
    return boto3.client("sqs", endpoint_url=os.environ["AWS_ENDPOINT_URL"])


@pytest.fixture(scope="module")
def module_queue(sqs: Any) -> Iterator[Queue]:
    with closing(Queue(sqs)) as queue:
        yield queue


@pytest.fixture
def queue(module_queue: Queue) -> Queue:
    """An empty queue."""
    module_queue.take()
    return module_queue


@pytest.fixture(scope="session")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("wheel")
    subprocess.run([servers.CHECKOUT / "clients/python/build", folder], check=True)
    (wheel,) = folder.iterdir()
    return wheel


@pytest.fixture
def clone(tmp_path: Path) -> Iterator[Clone]:
    with clone_in(tmp_path / "clone") as clone:
        yield clone
