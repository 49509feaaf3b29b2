"""In random programs, a chosen task arrives exactly if its data does. A task that is not chosen behaves as in plain Celery.

PROPERTY_SEEDS=500 runs more of them.
"""

import json
from base64 import b64decode
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from random import Random
from typing import Any

import pytest
from celery import Celery
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from outbox_client.celery import use_django, use_sqlalchemy
from outbox_client.testing import enqueued

from ..clients import CLIENTS, DjangoClient, wait
from ..programs import Step, resolved, run_sync
from ..queues import Queue
from ..test_property import SEEDS
from . import programs
from .programs import DjangoRun, Run, Sent, SqlAlchemyRun, random_steps

Library = tuple[list[str], Callable[[Celery, str, list[Step]], Run]]


@pytest.fixture(params=["django", *(name for name in CLIENTS if "sqlalchemy" in name)])
def library(request: pytest.FixtureRequest, app: Celery, owner_url: str) -> Iterator[Library]:
    """The kinds of steps, and a function that runs a program."""

    def run_django(app: Celery, name: str, steps: list[Step]) -> Run:
        run = DjangoRun(app, name, [client.alias, other.alias])
        run_sync(run.program(steps))
        return run

    def connect() -> Any:
        return (AsyncSession if client.is_async else Session)(client.engine) if client.is_session else client.engine.connect()

    def run_sqlalchemy(app: Celery, name: str, steps: list[Step]) -> Run:
        async def main() -> None:
            runs.append(run := SqlAlchemyRun(app, name, connect, await resolved(connect())))
            await run.program(steps)
            await run.close()

        runs: list[Run] = []
        (wait if client.is_async else run_sync)(main())
        return runs[0]

    with ExitStack() as stack:
        client: Any = stack.enter_context(closing(CLIENTS[request.param](owner_url, False)))
        if request.param == "django":
            other = stack.enter_context(closing(DjangoClient(owner_url, False)))
            use_django(app, using=client.alias, opt_in=True)
            yield programs.DJANGO, run_django
        else:
            use_sqlalchemy(app)
            yield programs.SESSION if client.is_session else programs.CONNECTION, run_sqlalchemy


def broken_promise(task: Sent, n_arrived: int, rows: set[int]) -> str | None:
    ends, data = {level.end for level in task.levels}, {row for level in task.levels for row in level.rows}
    if task.is_refused:
        return None if task.may_be_refused and n_arrived == 0 else "it was refused, but could join or was sent"
    if n_arrived > 1:
        return "it was sent twice"
    if n_arrived == 0 and "rolled back" not in ends and not ("closed" in ends and data):
        return "it vanished"
    if n_arrived == 1 and not rows.issuperset(data):
        return "it was sent without its data"
    return None


@pytest.mark.usefixtures("orders")
def test_a_task_arrives_with_its_data(library: Library, app: Celery, owner: Any, queue: Queue) -> None:
    def take_rows() -> set[int]:
        return {row["part_of"] for row in owner.execute("DELETE FROM celery_order WHERE id > 0 RETURNING part_of")}

    kinds, run = library
    owner.execute("INSERT INTO celery_order (id) OVERRIDING SYSTEM VALUE SELECT 0 EXCEPT SELECT id FROM celery_order")
    take_rows()
    results = []
    for seed in SEEDS:
        steps = random_steps(Random(seed), kinds)
        sent, rows = run(app, f"seed {seed}", steps).sent, take_rows()
        results += [(task, rows, steps) for task in sent]

    joined = Counter(message.message_type for message in enqueued(owner))
    direct = Counter(json.loads(b64decode(body))["headers"]["task"] for body in queue.bodies())
    for task, rows, steps in results:
        if task.is_chosen:
            assert broken_promise(task, joined[task.name] + direct[task.name], rows) is None, f"{task}: {steps}"
        else:
            assert (joined[task.name], direct[task.name], task.is_as_plain) == (0, 1, True), f"{task}: {steps}"
    assert joined.total() > len(SEEDS) / 8
