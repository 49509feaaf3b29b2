"""A task in `tasks_in` shares the fate of SQLAlchemy's transaction, sync or async. Outside that block, it raises."""

import gc
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, nullcontext, suppress
from typing import Any

import pytest
from celery import Celery, Task, beat, chain, group
from celery.app.trace import build_tracer
from celery.bin.base import CLIContext
from celery.bin.call import call
from celery.result import GroupResult
from sqlalchemy import Engine, create_engine, event, select, text
from sqlalchemy.exc import DBAPIError, IntegrityError, InvalidRequestError
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from outbox_client import NotCommitted, NotInTransaction, Outbox, SetupError
from outbox_client.celery import send_directly, tasks_in, use_sqlalchemy
from outbox_client.testing._task import arguments_in

from ..clients import CLIENTS, Undo, entered, wait
from ..queues import Queue
from .conftest import FAILS_AT_COMMIT, Counts
from .models import Order
from .tasks import do_nothing, make_app, note

WRITE = "INSERT INTO celery_order DEFAULT VALUES"
READ_WITH_KEYWORDS = """WITH a AS (SELECT 'order.delete' AS "update") SELECT a.update FROM a"""
NO_ROWS = ["UPDATE celery_order SET part_of = 1 WHERE false", "DELETE FROM celery_order WHERE false RETURNING id"]
SESSIONS = ["sqlalchemy_session", "sqlalchemy_async_session"]
OWNERS = [*SESSIONS, "sqlalchemy_connection", "sqlalchemy_async_connection"]

pytestmark = pytest.mark.usefixtures("orders")
only_sessions = pytest.mark.parametrize("library", SESSIONS, indirect=True)


@pytest.fixture
def sessions(app: Celery, engine: Engine) -> sessionmaker[Session]:
    use_sqlalchemy(app)
    return sessionmaker(engine)


@pytest.fixture(params=OWNERS)
def library(request: pytest.FixtureRequest, app: Celery, producer_url: str) -> Iterator[Any]:
    """A session or connection, with `tasks_in` around the whole test, as around a request."""
    client: Any = CLIENTS[request.param](producer_url, False)
    use_sqlalchemy(app)
    with closing(client), tasks_in(client.connection):
        yield client


def end(library: Any, how: str) -> None:
    wait(getattr(library.connection, how)())


def test_a_wrong_setup_fails_at_once_and_changes_nothing(app: Celery, counts: Counts) -> None:
    with pytest.raises(TypeError, match="tasks_in"):
        use_sqlalchemy(app, opt_in=False)
    with pytest.raises(TypeError, match="outbox="):
        use_sqlalchemy(app, Outbox())  # type: ignore[arg-type]
    note.delay()
    assert counts() == {"outbox": 0, "direct": 1}


def test_the_setup_may_still_name_its_engine(app: Celery, engine: Engine, counts: Counts) -> None:
    use_sqlalchemy(app, engine, opt_in=True)
    with engine.begin() as connection, tasks_in(connection):
        note.delay()
    assert counts() == {"outbox": 1, "direct": 0}


@pytest.mark.parametrize("broker", ["sqs", "memory"])
def test_a_chosen_task_outside_tasks_in_raises_with_every_broker(app: Celery, engine: Engine, counts: Counts, broker: str) -> None:
    app = app if broker == "sqs" else Celery(broker="memory://", set_as_current=False)
    use_sqlalchemy(app)
    task = app.task(name="chosen", shared=False, use_outbox=True)(do_nothing)
    with Session(engine) as session, ThreadPoolExecutor() as threads:
        for step in (lambda: None, lambda: session.execute(text(WRITE)), session.commit):
            step()
            with pytest.raises(NotInTransaction, match=r"tasks_in.*send_directly"):
                task.delay()
        with tasks_in(session), pytest.raises(NotInTransaction, match="same thread"):
            threads.submit(task.delay).result()
    assert counts() == {"outbox": 0, "direct": 0}


def test_other_tasks_and_send_directly_are_plain_celery(sessions: sessionmaker[Session], counts: Counts) -> None:
    with sessions() as session:
        session.execute(text(WRITE))
        note.delay()
        with tasks_in(session), send_directly():
            note.apply_async(use_outbox=True)
    assert counts() == {"outbox": 0, "direct": 2}


@pytest.mark.parametrize("how", ["commit", "rollback", "close"])
def test_a_task_before_or_after_a_change_needs_its_commit(library: Any, counts: Counts, how: str) -> None:
    note.delay()
    library.execute(WRITE)
    with suppress(Undo), library.savepoint():
        note.delay()
        raise Undo
    with library.savepoint():
        note.delay()
    note.delay()
    end(library, how)
    assert counts() == {"outbox": 3 if how == "commit" else 0, "direct": 0}


@pytest.mark.parametrize(
    "query", [None, "SELECT 1", "SELECT now()", "SELECT FROM celery_order FOR UPDATE", "SELECT 1 / 0", READ_WITH_KEYWORDS]
)
def test_closing_sends_the_task_if_nothing_has_changed(library: Any, counts: Counts, query: str | None) -> None:
    library.execute("SELECT 1")
    end(library, "commit")
    note.delay()
    with suppress(DBAPIError):
        if query:
            library.execute(query)
    assert counts() == {"outbox": 0, "direct": 0}
    end(library, "close")
    assert counts() == {"outbox": 0, "direct": 1}


UNSURE_WRITES = [
    *NO_ROWS,
    f"WITH new AS ({WRITE}) {NO_ROWS[0]}",
    f"WITH gone AS ({NO_ROWS[1]}) SELECT count(*) FROM gone",
    f"DO 'BEGIN {NO_ROWS[0]}; END'",
    "SELECT celery_write(1)",
    "SELECT celery_write(n) FROM generate_series(1, 2) AS n",
]


@pytest.mark.parametrize("write", UNSURE_WRITES)
@pytest.mark.parametrize("is_task_first", [False, True])
def test_closing_raises_after_a_write_that_may_have_changed_no_row(library: Any, counts: Counts, write: str, is_task_first: bool) -> None:
    steps = [lambda: library.execute(write), lambda: library.execute("SELECT id FROM celery_order"), note.delay]
    for step in reversed(steps) if is_task_first else steps:
        step()
    with pytest.raises(NotCommitted, match=rf"not sent: {note.name}\..*commit even if no row changed.*roll back"):
        end(library, "close")
    end(library, "close")
    assert (counts(), library.engine.pool.checkedout()) == ({"outbox": 0, "direct": 0}, 0)


@pytest.mark.parametrize("write", UNSURE_WRITES)
def test_an_exception_drops_the_task_of_such_a_write_and_stays_itself(sessions: Any, engine: Engine, counts: Counts, write: str) -> None:
    for opening in (sessions, engine.connect):
        with pytest.raises(Undo), opening() as opened, tasks_in(opened):
            opened.execute(text(write))
            note.delay()
            raise Undo
    assert counts() == {"outbox": 0, "direct": 0}


def test_closing_a_session_in_an_outer_transaction_raises_after_such_a_write(sessions: Any, engine: Engine, counts: Counts) -> None:
    with engine.begin() as connection:
        session = Session(connection, join_transaction_mode="create_savepoint")
        with pytest.raises(NotCommitted, match="no row"), session, tasks_in(session):
            session.execute(text(NO_ROWS[0]))
            note.delay()
    assert counts() == {"outbox": 0, "direct": 0}


@pytest.mark.parametrize("steps", [[NO_ROWS[0], WRITE], [WRITE, NO_ROWS[0]], ["INSERT INTO celery_order (part_of) VALUES (1 / 0)"]])
def test_closing_drops_the_task_of_a_write_that_changed_a_row_or_failed(library: Any, counts: Counts, steps: list[str]) -> None:
    note.delay()
    with suppress(DBAPIError):
        for write in steps:
            library.execute(write)
    end(library, "close")
    assert counts() == {"outbox": 0, "direct": 0}


@only_sessions
@pytest.mark.parametrize("then", [[], ["SELECT 1"], ["commit"], ["close"], ["SELECT 1", "rollback"]], ids=str)
@pytest.mark.parametrize("write", [WRITE, "SELECT celery_write(1)"])
def test_a_task_after_a_commit_raises(library: Any, counts: Counts, write: str, then: list[str]) -> None:
    library.execute(write)
    end(library, "commit")
    for step in then:
        library.execute(step) if " " in step else end(library, step)
    with pytest.raises(NotInTransaction, match=r"follows the session's commit.*flush\(\).*begin\(\).*send_directly"):
        note.delay()
    end(library, "close")
    assert counts() == {"outbox": 0, "direct": 0}


@only_sessions
def test_after_a_commit_a_task_joins_a_functions_write(library: Any, counts: Counts) -> None:
    for how in ("commit", "commit", "rollback"):
        library.execute("SELECT celery_write(1)")
        note.delay()
        end(library, how)
    assert counts() == {"outbox": 2, "direct": 0}


def test_after_a_commit_a_function_that_only_reads_is_no_change(sessions: sessionmaker[Session]) -> None:
    with sessions() as session, tasks_in(session):
        session.execute(text(WRITE))
        session.commit()
        session.execute(text("SELECT now()"))
        with pytest.raises(NotInTransaction, match="follows the session's commit"):
            note.delay()


@only_sessions
def test_after_a_commit_a_task_joins_a_new_change_or_a_block(library: Any, counts: Counts) -> None:
    for is_flushed in (True, False, True):
        library.execute(WRITE) if is_flushed else library.connection.add(Order())
        note.delay()
        end(library, "commit")
    for fails in (False, True):
        with suppress(Undo), library.transaction():
            note.delay()
            library.execute(WRITE)
            if fails:
                raise Undo
    assert counts() == {"outbox": 4, "direct": 0}


@only_sessions
def test_a_task_whose_id_is_stored_commits_with_its_row_after_a_flush(library: Any, counts: Counts) -> None:
    library.connection.add(order := Order())
    end(library, "flush")
    order.part_of = len(note.delay().id)
    end(library, "commit")
    assert counts() == {"outbox": 1, "direct": 0}


def test_a_change_that_was_rolled_back_with_its_savepoint_does_not_count(library: Any, counts: Counts) -> None:
    note.delay()
    with suppress(Undo), library.savepoint():
        library.execute(WRITE)
        note.delay()
        raise Undo
    end(library, "close")
    assert counts() == {"outbox": 0, "direct": 1}


def test_closing_drops_the_task_of_a_with_query_that_wrote(library: Any, owner: Any, counts: Counts) -> None:
    owner.execute(WRITE)
    note.delay()
    library.execute("WITH due AS (SELECT id FROM celery_order FOR UPDATE) UPDATE celery_order SET part_of = 1 WHERE id IN (TABLE due)")
    end(library, "close")
    assert counts() == {"outbox": 0, "direct": 0}


@only_sessions
@pytest.mark.parametrize(("is_new", "how"), [(True, "close"), (False, "close"), (True, "invalidate")])
def test_closing_drops_the_task_whose_id_was_never_flushed(library: Any, counts: Counts, is_new: bool, how: str) -> None:
    library.connection.add(order := Order())
    end(library, "commit")
    wait(library.connection.begin())
    wait(library.connection.refresh(order))
    number = len(note.delay().id)
    library.connection.add(order := Order() if is_new else order)
    order.part_of = number
    end(library, how)
    assert counts() == {"outbox": 0, "direct": 0}


@pytest.fixture
def abandon(app: Celery, producer_url: str, monkeypatch: pytest.MonkeyPatch) -> Callable[..., list[str]]:
    """Takes steps on a session or connection, and frees it unclosed. Returns the errors that Python would print."""

    def run(kind: str, *steps: str) -> list[str]:
        printed: list[Any] = []
        monkeypatch.setattr(sys, "unraisablehook", printed.append)
        client: Any = CLIENTS[kind](producer_url, False)
        use_sqlalchemy(app)
        for step in steps:
            if step == "delay":
                with tasks_in(client.connection):
                    note.delay()
            elif " " in step:
                client.execute(step)
            else:
                end(client, step)
        client.connection = None
        gc.collect()
        wait(client.engine.dispose())
        return [str(it.exc_value) for it in printed if it.exc_type is NotCommitted]

    return run


# SQLAlchemy itself warns of an async connection that was never closed.
unclosed = pytest.mark.filterwarnings("ignore:The garbage collector is trying to clean up")


@unclosed
@pytest.mark.parametrize("kind", OWNERS)
@pytest.mark.parametrize("steps", [["delay"], ["SELECT 1", "commit", "delay", NO_ROWS[0]], ["begin_nested", "delay"]])
def test_a_task_whose_transaction_never_ends_is_reported(abandon: Any, counts: Counts, kind: str, steps: list[str]) -> None:
    [error] = abandon(kind, *steps)
    assert f"never ended: {note.name}." in error
    assert counts() == {"outbox": 0, "direct": 0}


@unclosed
@pytest.mark.parametrize("kind", OWNERS)
@pytest.mark.parametrize("steps", [["delay", "rollback", "SELECT 1"], ["delay", WRITE], [WRITE, "begin_nested", "delay"]])
def test_a_task_that_is_rightly_rolled_back_is_not_reported(abandon: Any, counts: Counts, kind: str, steps: list[str]) -> None:
    assert abandon(kind, *steps) == []
    assert counts() == {"outbox": 0, "direct": 0}


@pytest.mark.parametrize("kind", SESSIONS)
@pytest.mark.parametrize("then", [[], ["commit"], ["rollback"], ["close"]])
def test_a_closed_sessions_task_is_reported_unless_it_is_used_again(abandon: Any, counts: Counts, kind: str, then: list[str]) -> None:
    assert len(abandon(kind, "SELECT 1", "close", "delay", *then)) == (0 if then else 1)
    assert counts() == {"outbox": then.count("commit"), "direct": then.count("close")}


EXITS = """
import atexit, sys, celery, sqlalchemy.orm
from outbox_client.celery import tasks_in, use_sqlalchemy

app, engine = celery.Celery(broker="memory://"), sqlalchemy.create_engine(sys.argv[1])
use_sqlalchemy(app, strict=True)
reader, committed, forgotten = (sqlalchemy.orm.Session(engine) for _ in range(3))
atexit.register(committed.commit)
reader.execute(sqlalchemy.select(1))
for name in ("committed", "forgotten"):
    with tasks_in(globals()[name]):
        app.send_task(name)
"""


def test_a_process_that_exits_reports_only_its_lost_task(engine: Engine, counts: Counts) -> None:
    command = [sys.executable, "-c", EXITS, engine.url.render_as_string(hide_password=False)]
    printed = subprocess.run(command, capture_output=True, text=True, check=True).stderr
    assert printed.count("Traceback") == printed.count("never ended: forgotten.") == 1, printed
    assert counts()["outbox"] == 1


@only_sessions
def test_a_session_that_is_closed_for_good_refuses_a_task(library: Any) -> None:
    session = type(library.connection)(library.engine, close_resets_only=False)
    wait(session.close())
    with tasks_in(session), pytest.raises(InvalidRequestError, match="permanently closed"):
        note.delay()


def test_a_failed_commit_drops_its_task(library: Any, counts: Counts) -> None:
    for statement in FAILS_AT_COMMIT.split(";"):
        library.execute(statement)
    note.delay()
    with pytest.raises(IntegrityError):
        end(library, "commit")
    end(library, "close")
    assert counts() == {"outbox": 0, "direct": 0}


@pytest.mark.parametrize("how", ["commit", "rollback", "close"])
def test_a_read_only_transaction_sends_its_task_unless_it_rolls_back(library: Any, counts: Counts, how: str) -> None:
    library.execute("SET TRANSACTION READ ONLY")
    note.delay()
    library.execute("SELECT 'the transaction goes on'")
    end(library, how)
    assert counts() == {"outbox": 0, "direct": how != "rollback"}


def test_autocommit_is_no_transaction(library: Any, counts: Counts) -> None:
    with library.autocommit(), tasks_in(library.connection):
        library.execute(WRITE)
        with pytest.raises(NotInTransaction, match="AUTOCOMMIT"):
            note.delay()
    assert counts() == {"outbox": 0, "direct": 0}


@only_sessions
def test_a_task_after_a_failed_flush_raises(library: Any, counts: Counts) -> None:
    library.connection.add(Order(part_of=2**40))
    with pytest.raises(DBAPIError):
        end(library, "flush")
    with pytest.raises(NotInTransaction, match="has failed"):
        note.delay()
    end(library, "close")
    assert counts() == {"outbox": 0, "direct": 0}


@only_sessions
def test_a_commit_hook_sends_its_task(library: Any, counts: Counts) -> None:
    event.listen(getattr(library.connection, "sync_session", library.connection), "after_commit", lambda _: note.delay())
    with library.transaction(), library.savepoint():  # SQLAlchemy runs the hook for both.
        library.execute(WRITE)
    assert counts() == {"outbox": 1, "direct": 1}


@only_sessions
@pytest.mark.parametrize("mode", ["create_savepoint", "rollback_only"])
@pytest.mark.parametrize("fails", [False, True])
def test_an_outer_transaction_decides_for_a_session_that_is_closed(library: Any, counts: Counts, mode: str, fails: bool) -> None:
    with suppress(Undo), entered(library.engine.begin()) as connection:
        with entered(type(library.connection)(connection, join_transaction_mode=mode)) as session, tasks_in(session):
            session.add(Order())
            note.delay()
            wait(session.commit())
            with pytest.raises(NotInTransaction, match="follows the session's commit"):  # So a test's transaction doesn't hide it.
                note.delay()
            with tasks_in(connection):
                note.delay()
            wait(session.begin())
            note.delay()
        if fails:
            raise Undo
    assert counts() == {"outbox": 0 if fails else 3, "direct": 0}


def test_a_scoped_session_sends_its_tasks_in_order_with_the_arguments_of_the_call(sessions: sessionmaker[Session], queue: Queue) -> None:
    scoped, batch = scoped_session(sessions), []
    with tasks_in(scoped):
        scoped.execute(select(Order.id).with_for_update(skip_locked=True))
        for n in range(3):
            batch.append(n)
            note.delay(batch)
    scoped.remove()
    assert sorted(arguments_in(body.encode())[0] or [] for body in queue.bodies()) == [[[0]], [[0, 1]], [[0, 1, 2]]]


def test_a_task_does_not_flush_unless_it_has_a_group(sessions: sessionmaker[Session], counts: Counts) -> None:
    with sessions.begin() as session, tasks_in(session):
        session.add(order := Order())
        note.delay()
        assert order in session.new
        note.apply_async(queue="a.fifo", MessageGroupId="7")
        assert order not in session.new
    assert counts() == {"outbox": 2, "direct": 0}


def test_an_unsuitable_connection_is_explained(sessions: Any, counts: Counts) -> None:
    with tasks_in(sessions), pytest.raises(TypeError, match="but got a sessionmaker"):
        note.delay()
    with Session(create_engine("sqlite://")) as session, tasks_in(session), pytest.raises(SetupError, match="needs PostgreSQL"):
        note.delay()
    assert counts() == {"outbox": 0, "direct": 0}


def test_the_commit_wakes_the_relay(library: Any, queue: Queue) -> None:
    with make_app(prefix="") as app:
        use_sqlalchemy(app, outbox=Outbox(wake_queue_url=queue.url))
        with library.transaction():
            note.delay()
            assert queue.bodies() == []
    assert queue.bodies() == ["wake"]


@pytest.mark.usefixtures("sessions")
def test_beat_celery_call_and_eager_mode_need_no_block(app: Celery, counts: Counts) -> None:
    task = app.task(name="chosen", shared=False, use_outbox=True)(do_nothing)
    beat.Scheduler(app, lazy=True).apply_async(beat.ScheduleEntry("nightly", task.name, schedule=60, app=app))
    call.main([task.name], obj=CLIContext(app, no_color=True, workdir=None), standalone_mode=False)
    app.conf.task_always_eager = True
    assert task.delay().successful()
    assert counts() == {"outbox": 0, "direct": 2}


@pytest.mark.parametrize("has_block", [True, False])
@pytest.mark.parametrize("sequel", ["retry", "replace", "chain", "callbacks", "errbacks"])
def test_a_tasks_rollback_does_not_lose_what_the_worker_sends_next(
    app: Celery, sessions: sessionmaker[Session], counts: Counts, sequel: str, has_block: bool
) -> None:
    @app.task(bind=True, shared=False, use_outbox=True)
    def work(self: Task) -> None:
        session.execute(text(WRITE))
        with nullcontext() if has_block else pytest.raises(NotInTransaction):
            group(self.s()).delay()
        if sequel == "retry":
            raise self.retry()
        if sequel == "replace":
            raise self.replace(chain(self.s(), self.s()))
        if sequel == "errbacks":
            raise InterruptedError

    request: dict[str, object] = {"id": "one", "delivery_info": {}}
    if sequel in ("chain", "callbacks", "errbacks"):
        request[sequel] = [app.signature("next", options={"use_outbox": True})]
    with ExitStack() as after_task:  # As by a task_postrun handler
        session = after_task.enter_context(sessions())
        if has_block:
            after_task.enter_context(tasks_in(session))
        build_tracer(work.name, work, app=app)("one", [], {}, request)
    assert counts() == {"outbox": 0, "direct": 1}


@pytest.mark.usefixtures("sessions")
def test_celerys_own_tasks_send_a_chosen_one_without_a_block(app: Celery, counts: Counts, tmp_path: Any) -> None:
    app.conf.result_backend = tmp_path.as_uri()
    chosen = app.task(name="chosen", shared=False, use_outbox=True)(do_nothing).si()
    app.backend.mark_as_done("header", 1)
    header = GroupResult("group", [app.AsyncResult("header")], app=app)
    calls = {
        "celery.chord_unlock": {"group_id": "group", "callback": chosen, "result": [it.as_tuple() for it in header]},
        "celery.chunks": {"task": chosen, "it": [(), ()], "n": 1},
    }
    for name, arguments in calls.items():
        build_tracer(name, app.tasks[name], app=app, propagate=True)(name, [], arguments, {"id": name, "delivery_info": {}})
    assert counts() == {"outbox": 0, "direct": 3}
