"""Tasks travel from a transaction through a real relay and queue to a real worker."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import psycopg
import pytest
import time_machine
from celery import Celery, chain, group
from outbox_relay import Relay
from sqlalchemy import Engine
from sqlalchemy.orm import Session

from outbox_client.celery import tasks_in, use_django, use_sqlalchemy
from outbox_client.testing import assert_enqueued, enqueued

from ..clients import DjangoClient
from ..servers import scratch_name
from . import tasks
from .tasks import fail_once, make_app, note

PREFIX = f"{scratch_name()}-"
VISIBILITY_SECONDS, COUNTDOWN_SECONDS = 600, 3600
RUNS = ["Zoë", "by name", "chain", "chain end", "group 1", "group 2", "attempt 0", "attempt 1", "{1}", "fifo", "countdown"]


@pytest.fixture
def queues(sqs: Any) -> Iterator[dict[str, str]]:
    urls = {}
    for name, attributes in {f"{PREFIX}celery": {}, f"{PREFIX}in-order.fifo": {"FifoQueue": "true"}}.items():
        urls[name] = sqs.create_queue(QueueName=name, Attributes={"VisibilityTimeout": str(VISIBILITY_SECONDS), **attributes})["QueueUrl"]
    yield urls
    for url in urls.values():
        sqs.delete_queue(QueueUrl=url)


@pytest.fixture
def worker(queues: dict[str, str], tmp_path: Path) -> Iterator[subprocess.Popen[bytes]]:
    (tmp_path / "runs").touch()
    environment = os.environ | {"PYTHONPATH": "", "C_FORCE_ROOT": "1"}
    with subprocess.Popen([sys.executable, tasks.__file__, PREFIX], cwd=tmp_path, env=environment) as process:
        yield process
        process.kill()


def send_each_kind(app: Celery) -> None:
    note.delay("Zoë")
    app.send_task("note", ["by name"])
    chain(note.s("chain"), note.s("end")).delay()
    group(note.s("group", 1), note.s("group", 2)).delay()
    fail_once.delay()
    note.apply_async([{1}], serializer="pickle", compression="zlib")
    note.apply_async(["fifo"], queue="in.order.fifo")
    note.apply_async(["expired"], expires=datetime.now(UTC))
    with time_machine.travel(datetime.now(UTC) - timedelta(seconds=COUNTDOWN_SECONDS - 2)):  # Only its end is waited for.
        note.apply_async(["countdown"], countdown=COUNTDOWN_SECONDS)


def roll_back_and_commit(app: Celery, transaction: Callable[[], AbstractContextManager[Any]]) -> None:
    with suppress(InterruptedError), transaction():
        send_each_kind(app)
        note.delay("rolled back")
        raise InterruptedError
    with transaction():
        send_each_kind(app)


def is_empty(sqs: Any, url: str) -> bool:
    names = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"]
    return set(sqs.get_queue_attributes(QueueUrl=url, AttributeNames=names)["Attributes"].values()) == {"0"}


def test_an_unchanged_worker_runs_each_committed_task_once(
    worker: subprocess.Popen[bytes],
    queues: dict[str, str],
    tmp_path: Path,
    sqs: Any,
    engine: Engine,
    owner: psycopg.Connection[Any],
    owner_url: str,
) -> None:
    with make_app(PREFIX) as app, closing(DjangoClient(owner_url, False)) as django:
        use_django(app, using=django.alias)
        roll_back_and_commit(app, django.transaction)
    with make_app(PREFIX) as app:
        use_sqlalchemy(app)
        with Session(engine) as session, tasks_in(session):
            roll_back_and_commit(app, session.begin)
        with engine.begin() as connection, tasks_in(connection):
            not_due = note.apply_async(["not due"], countdown=COUNTDOWN_SECONDS)
    expected = sorted(RUNS * 2)  # Once from each library

    def runs() -> list[str]:
        return sorted((tmp_path / "runs").read_text("utf-8").splitlines())

    with Relay(database_url=owner_url, endpoint_url=os.environ["AWS_ENDPOINT_URL"], destinations=queues):
        deadline = time.monotonic() + 60
        # Empty queues show that no task can come again, and that the worker holds none until its time.
        while len(runs()) < len(expected) or not all(is_empty(sqs, url) for url in queues.values()):
            assert worker.poll() is None and time.monotonic() < deadline, runs()
            time.sleep(0.1)
    assert runs() == expected
    assert_enqueued(owner, f"{PREFIX}celery", "note", correlation_id=not_due.id)


SPAWNED_SETUP = """
from outbox_client.celery import use_sqlalchemy
from shop import engine
from tests.celery.tasks import make_app

app = make_app({prefix!r})
app.conf.update(worker_pool_start_method="spawn", imports=["shop"])
use_sqlalchemy(app)
"""
SPAWNED_TASKS = """
from celery import shared_task
from outbox_client.celery import tasks_in
from sqlalchemy import create_engine
from tests.celery.tasks import note

engine = create_engine({url!r})

@shared_task(name="place")
def place():
    with engine.begin() as connection, tasks_in(connection):
        note.delay()
"""


def test_a_spawned_worker_uses_the_outbox(queues: dict[str, str], tmp_path: Path, engine: Engine, owner: psycopg.Connection[Any]) -> None:
    (tmp_path / "setup_of_celery.py").write_text(SPAWNED_SETUP.format(prefix=PREFIX))  # No task imports it.
    (tmp_path / "shop.py").write_text(SPAWNED_TASKS.format(url=engine.url.render_as_string(hide_password=False)))
    with make_app(PREFIX) as app:
        app.send_task("place")
    environment = os.environ | {"PYTHONPATH": f"{os.environ['PYTHONPATH']}:{Path.cwd()}:{tmp_path}", "C_FORCE_ROOT": "1"}
    command = [sys.executable, "-m", "celery", "--app=setup_of_celery", "worker", "--concurrency=1"]
    with subprocess.Popen(command, cwd=tmp_path, env=environment, start_new_session=True) as worker:
        try:
            deadline = time.monotonic() + 120
            while not enqueued(owner, message_type="note"):
                assert worker.poll() is None and time.monotonic() < deadline and not (tmp_path / "runs").exists()
                time.sleep(0.1)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(worker.pid, signal.SIGKILL)
