"""Which tasks go through the outbox."""

import re
from typing import Any
from unittest.mock import Mock

import pytest
from celery import Celery, Task, chain, group
from django.db import transaction
from sqlalchemy import Engine
from sqlalchemy.orm import Session

from outbox_client.celery import send_directly, tasks_in, use_django
from outbox_client.testing import enqueued

from ..clients import DjangoClient
from ..test_guides import blocks, page
from .conftest import Counts
from .models import Order
from .tasks import do_nothing, note


class OutboxTask(Task):
    use_outbox = True


def define(app: Celery, name: str, **options: object) -> Any:
    return app.task(name=name, shared=False, **options)(do_nothing)


@pytest.mark.parametrize("options", [{"use_outbox": True}, {"base": OutboxTask}])
def test_only_a_chosen_task_joins(app: Celery, database: DjangoClient, owner: Any, counts: Counts, options: dict[str, object]) -> None:
    use_django(app, using=database.alias, opt_in=True)
    use_django(app, using=database.alias, strict=True)  # As in a conftest.py
    chosen = define(app, "chosen", **options)
    with database.transaction():
        for name in ("chosen", "note", "of another service"):
            app.send_task(name)
        for task, other in [(chosen, note), (note, chosen)]:
            task.delay()
            chain(task.s(), other.s()).delay()
        group(chosen.s(), note.s()).delay()
    assert {message.message_type for message in enqueued(owner)} == {"chosen"}
    assert counts() == {"outbox": 4, "direct": 5}


@pytest.mark.parametrize("is_chosen", [True, False])
def test_maps_and_chunks_follow_their_task(app: Celery, database: DjangoClient, counts: Counts, is_chosen: bool) -> None:
    use_django(app, using=database.alias, opt_in=is_chosen)
    task = define(app, "mapped", use_outbox=is_chosen)
    with database.transaction():
        task.map([1]).delay()
        task.starmap([()]).delay()
        task.chunks([(), ()], 1).delay()
    assert counts() == ({"outbox": 4, "direct": 0} if is_chosen else {"outbox": 0, "direct": 4})


def test_a_call_overrides_the_option(app: Celery, database: DjangoClient, owner: Any, counts: Counts) -> None:
    use_django(app, using=database.alias, opt_in=True)
    with database.transaction():
        note.apply_async(use_outbox=True)
        note.s().set(use_outbox=True).delay()
        define(app, "chosen", use_outbox=True).apply_async(use_outbox=False)
    assert {message.message_type for message in enqueued(owner)} == {"note"}
    assert counts() == {"outbox": 2, "direct": 1}


def test_a_block_overrides_the_option(app: Celery, database: DjangoClient, owner: Any) -> None:
    use_django(app, using=database.alias, opt_in=True)
    with database.transaction():
        with tasks_in(database.connection):
            app.send_task("of another service")
        with send_directly():
            define(app, "chosen", use_outbox=True).delay()
    assert [message.message_type for message in enqueued(owner)] == ["of another service"]


def test_a_task_can_opt_out_if_all_are_covered(app: Celery, database: DjangoClient, counts: Counts) -> None:
    with database.transaction():
        define(app, "plain", use_outbox=False).delay()
    assert counts() == {"outbox": 0, "direct": 1}


def test_eager_mode_warns_only_of_a_chosen_task(app: Celery, caplog: pytest.LogCaptureFixture) -> None:
    use_django(app, opt_in=True)
    app.conf.task_always_eager = True
    for is_chosen in (False, True):
        define(app, str(is_chosen), base=OutboxTask if is_chosen else Task).delay()
        assert ("task_always_eager" in caplog.text) == is_chosen


@pytest.mark.usefixtures("orders")
def test_the_guides_first_steps_work(app: Celery, database: DjangoClient, engine: Engine, counts: Counts) -> None:
    task, for_django, for_sqlalchemy, *_ = (code for language, code in blocks(page("libraries/celery.md")) if language == "python")
    names = {"__name__": "shop.tasks", "app": app, "engine": engine, "Session": Session, "transaction": transaction, "order": Order()}
    exec(task + for_sqlalchemy, names)
    names["Order"] = Mock(**{"objects.create.return_value.id": 1})
    exec(re.sub(r"(use_django\(app, |atomic\()", rf"\1using={database.alias!r}, ", for_django), names)
    assert counts() == {"outbox": 2, "direct": 0}
