"""A task is never worse off than with plain Celery, in random programs. A task that is not chosen behaves exactly as there.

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


@pytest.fixture(params=[False, True], ids=["all tasks", "chosen tasks"])
def opt_in(request: pytest.FixtureRequest) -> bool:
    return bool(request.param)


@pytest.fixture(params=["django", *(name for name in CLIENTS if "sqlalchemy" in name)])
def library(request: pytest.FixtureRequest, app: Celery, owner_url: str, opt_in: bool) -> Iterator[Library]:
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
            use_django(app, using=client.alias, opt_in=opt_in)
            yield programs.DJANGO, run_django
        else:
            use_sqlalchemy(app, client.engine, opt_in=opt_in)
            yield programs.SESSION if client.is_session else programs.CONNECTION, run_sqlalchemy


def broken_promise(task: Sent, n_arrived: int, rows: set[int], log: str) -> str | None:
    ends, has_warning = {level.end for level in task.levels}, f"{task.name}:1:" in log
    if n_arrived > 1:
        return "it was sent twice"
    if n_arrived == 0 and "rolled back" not in ends and not ("closed" in ends and has_warning):
        return "it vanished"
    if (n_arrived == 0) != (f"{task.name!r} was not sent" in log):
        return "the log is wrong about whether it was dropped"
    if n_arrived == 1 and not rows.issuperset(task.data) and not has_warning:
        return "it was sent without its data, and without a warning"
    return None


@pytest.mark.usefixtures("orders")
def test_a_task_is_never_worse_off(
    library: Library, app: Celery, owner: Any, queue: Queue, caplog: pytest.LogCaptureFixture, opt_in: bool
) -> None:
    def take_rows() -> set[int]:
        return {row["part_of"] for row in owner.execute("DELETE FROM celery_order WHERE id > 0 RETURNING part_of")}

    kinds, run = library
    owner.execute("INSERT INTO celery_order (id) OVERRIDING SYSTEM VALUE SELECT 0 EXCEPT SELECT id FROM celery_order")
    take_rows()
    results = []
    with Celery(broker="memory://", set_as_current=False) as plain_app:
        plain_app.conf.task_default_queue = queue.name
        for seed in SEEDS:
            steps = random_steps(Random(seed), kinds)
            plain, plain_rows = run(plain_app, f"seed {seed}", steps), take_rows()
            ours, rows = run(app, f"seed {seed}", steps), take_rows()
            assert (ours.errors, rows, ours.sent) == (plain.errors, plain_rows, plain.sent), f"seed {seed}: {steps}"
            results += [(task, as_plain, rows, steps) for task, as_plain in zip(ours.sent, plain.sent, strict=True)]

    joined = Counter(message.message_type for message in enqueued(owner))
    direct = Counter(json.loads(b64decode(body))["headers"]["task"] for body in queue.bodies())
    for task, as_plain, rows, steps in results:
        if opt_in and not task.is_chosen:
            assert len(task.published) == 1 and task.published == as_plain.published, f"{task}: {steps}"
            assert (joined[task.name], direct[task.name], task.name in caplog.text) == (0, 1, False), f"{task}: {steps}"
        else:
            assert broken_promise(task, joined[task.name] + direct[task.name], rows, caplog.text) is None, f"{task}: {steps}"
    assert joined.total() > len(SEEDS) / (8 if opt_in else 4)  # Sending everything directly, with a warning, would keep the promise too.
