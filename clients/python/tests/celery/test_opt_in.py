"""Which tasks go through the outbox."""

import re
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from celery import Celery, Task, beat, chain, chord, group
from celery.app.trace import build_tracer
from django.db import transaction
from sqlalchemy import Engine
from sqlalchemy.orm import Session

from outbox_client import NotInTransaction, SetupError
from outbox_client.celery import send_directly, tasks_in, use_django, use_sqlalchemy
from outbox_client.testing import enqueued

from ..clients import DjangoClient
from ..test_guides import blocks, page
from .conftest import Counts
from .models import Order
from .tasks import do_nothing, make_app, note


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
        for name in ("chosen", "note"):
            app.send_task(name)
        app.send_task("of another service", use_outbox=False)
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


@pytest.mark.parametrize("is_header_chosen", [True, False])
@pytest.mark.parametrize("is_callback_chosen", [True, False])
def test_chord_unlock_joins_if_a_task_of_its_chord_is_chosen(
    app: Celery, database: DjangoClient, counts: Counts, tmp_path: Path, is_header_chosen: bool, is_callback_chosen: bool
) -> None:
    app.conf.result_backend = tmp_path.as_uri()  # It has no chords of its own.
    use_django(app, using=database.alias, opt_in=True, strict=True)
    header, callback = define(app, "header", use_outbox=is_header_chosen), define(app, "callback", use_outbox=is_callback_chosen)
    with database.transaction():
        chord([note.si(), header.si() | note.si()], callback.si()).delay()
        (group(note.si(), header.si()) | callback.si() | note.si()).delay()
    n_joined = 2 * (is_header_chosen + (is_header_chosen or is_callback_chosen))
    assert counts() == {"outbox": n_joined, "direct": 6 - n_joined}


@pytest.mark.parametrize("library", ["django", "connection", "session"])
def test_an_unknown_name_in_a_transaction_must_say_which_way_it_goes(
    app: Celery, database: DjangoClient, engine: Engine, counts: Counts, library: str
) -> None:
    use_django(app, using=database.alias, opt_in=True) if library == "django" else use_sqlalchemy(app)
    app.send_task("outside")
    with {"django": database.transaction, "connection": engine.begin, "session": Session(engine).begin}[library]():
        app.send_task("decided", use_outbox=False)
        app.send_task("note")
        with send_directly():
            app.send_task("of another service")
        for send in (partial(app.send_task, "unknown"), app.signature("unknown").delay):
            with pytest.raises(NotInTransaction, match=r"'unknown', so import its module, or pass use_outbox"):
                send()
    assert counts() == {"outbox": 0, "direct": 4}


def test_a_chosen_task_of_an_app_that_is_not_set_up_raises(app: Celery, database: DjangoClient, counts: Counts) -> None:
    with make_app(prefix="") as second, database.transaction():
        second.conf.task_default_queue = app.conf.task_default_queue
        chosen, plain = define(second, "chosen", use_outbox=True), define(second, "plain")
        for send in (chosen.delay, chain(chosen.s(), plain.s()).delay, partial(second.send_task, "unknown", use_outbox=True)):
            with pytest.raises(SetupError, match="not set up: call use_django"):
                send()
        with tasks_in(database.connection), pytest.raises(SetupError, match="not set up"):
            plain.delay()
        use_django(second, using=database.alias, opt_in=True)
        chosen.delay()
    assert counts() == {"outbox": 1, "direct": 0}


def test_an_app_that_is_not_set_up_sends_its_other_tasks(app: Celery, database: DjangoClient, counts: Counts) -> None:
    with make_app(prefix="") as second, database.transaction():
        second.conf.task_default_queue = app.conf.task_default_queue
        define(second, "plain").delay()
        second.send_task("of another service")
        chosen = define(second, "chosen", use_outbox=True)
        chosen.apply_async(use_outbox=False)
        with send_directly():
            chosen.delay()
        beat.Scheduler(second, lazy=True).apply_async(beat.ScheduleEntry("nightly", "chosen", schedule=60, app=second))

        @second.task(bind=True, shared=False, use_outbox=True)
        def retries(self: Task) -> None:
            raise self.retry()

        build_tracer(retries.name, retries, app=second)("one", [], {}, {"id": "one", "delivery_info": {}})
    assert counts() == {"outbox": 0, "direct": 6}


def test_a_test_suites_app_on_another_broker_needs_no_setup(caplog: pytest.LogCaptureFixture) -> None:
    with Celery(broker="memory://", set_as_current=False) as app, app.connection_for_read() as broker:
        define(app, "chosen", use_outbox=True).apply_async(queue="not set up")
        assert broker.SimpleQueue("not set up").qsize() == 1
    assert "broker is not SQS" in caplog.text


def test_in_strict_mode_the_memory_broker_counts_as_sqs(database: DjangoClient, owner: Any) -> None:
    with Celery(broker="memory://") as app, app.connection_for_read() as broker, database.transaction():
        use_django(app, using=database.alias, opt_in=True, strict=True)
        for is_chosen in (True, False):
            app.send_task(str(is_chosen), queue=database.alias, use_outbox=is_chosen)
        assert broker.SimpleQueue(database.alias).qsize() == 1
    assert [(it.destination, it.message_type) for it in enqueued(owner)] == [(database.alias, "True")]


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
    defined = app.tasks["shop.tasks.send_receipt"]
    assert (defined.acks_late, defined.reject_on_worker_lost) == (True, True)  # Without both, a worker that dies loses the task.
    names["Order"] = Mock(**{"objects.create.return_value.id": 1})
    exec(re.sub(r"(use_django\(app, |atomic\()", rf"\1using={database.alias!r}, ", for_django), names)
    assert counts() == {"outbox": 2, "direct": 0}
