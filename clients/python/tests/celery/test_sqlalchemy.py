"""Which SQLAlchemy transaction a task joins."""

import asyncio
import gc
import os
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from typing import Any

import psycopg
import pytest
from anyio import to_thread
from celery import Celery, Task, chain, group
from celery.app.trace import build_tracer
from sqlalchemy import Engine, NullPool, create_engine, event, select, text
from sqlalchemy.exc import IntegrityError, OperationalError
from sqlalchemy.ext.horizontal_shard import ShardedSession
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from outbox_client import NotInTransaction, Outbox
from outbox_client.celery import tasks_in, use_sqlalchemy
from outbox_client.testing import enqueued
from outbox_client.testing._task import arguments_in

from ..queues import Queue
from .conftest import FAILS_AT_COMMIT, Counts
from .models import Order
from .tasks import note

READ, WRITE = text("SELECT 1"), text("CREATE TEMPORARY TABLE change () ON COMMIT DROP")


@pytest.fixture
def sessions(app: Celery, engine: Engine) -> sessionmaker[Session]:
    """Each warning is an error."""
    use_sqlalchemy(app, engine, strict=True)
    return sessionmaker(engine)


@pytest.fixture
def lenient(app: Celery, engine: Engine, sessions: sessionmaker[Session]) -> sessionmaker[Session]:
    use_sqlalchemy(app, engine)
    return sessions


@pytest.mark.parametrize("kind", ["session", "scoped", "engine copy", "connection"])
def test_a_task_after_a_change_needs_no_block(sessions: sessionmaker[Session], engine: Engine, counts: Counts, kind: str) -> None:
    factories: dict[str, Any] = {
        "session": sessions,
        "scoped": scoped_session(sessions),
        "engine copy": sessionmaker(engine.execution_options(isolation_level="SERIALIZABLE")),
        "connection": engine.connect,
    }
    with factories[kind]() as session:
        for end in (session.rollback, session.commit):
            session.execute(WRITE)
            with session.begin_nested() as savepoint:
                note.delay()
                savepoint.rollback()
            with session.begin_nested():
                note.delay()
            note.delay()
            end()
        assert counts() == {"outbox": 2, "direct": 0}
        note.delay()
        assert counts() == {"outbox": 2, "direct": 1}
        session.execute(READ)
        note.delay()
        assert counts() == {"outbox": 2, "direct": 1}


@pytest.mark.usefixtures("orders")
def test_reading_a_row_after_its_commit_does_not_count_as_a_transaction(sessions: sessionmaker[Session], counts: Counts) -> None:
    with sessions() as session:
        session.add(order := Order())
        session.commit()
        note.delay(order.id)
        note.delay(len(order.parts))
        session.add(Order())
        session.commit()
    assert counts() == {"outbox": 0, "direct": 2}


@pytest.mark.usefixtures("orders")
def test_a_task_after_a_commit_in_an_outer_transaction_is_unclear(sessions: sessionmaker[Session], engine: Engine) -> None:
    with engine.begin() as connection, sessions(bind=connection, join_transaction_mode="create_savepoint") as session:
        session.add(order := Order())
        session.commit()
        with pytest.raises(NotInTransaction, match="nothing shows that it will be committed"):
            note.delay(order.id)


@pytest.mark.usefixtures("orders")
@pytest.mark.parametrize("end", ["commit", "rollback"])
def test_a_task_before_the_first_change_gets_a_warning(
    lenient: sessionmaker[Session], counts: Counts, caplog: pytest.LogCaptureFixture, end: str
) -> None:
    with lenient.begin() as session:
        session.add(Order())
    with lenient() as session:
        order = session.scalars(select(Order).limit(1)).one()
        order.part_of = len(note.delay().id) + (order.part_of or 0)
        assert caplog.messages == []
        getattr(session, end)()
    assert counts() == {"outbox": 0, "direct": 1}
    assert "before the first change" in caplog.text


@pytest.mark.usefixtures("orders")
def test_a_task_does_not_flush_unless_it_has_a_group(sessions: sessionmaker[Session], counts: Counts) -> None:
    with sessions.begin() as session:
        session.add(order := Order())
        note.delay()
        assert order in session.new
        note.apply_async(queue="a.fifo", MessageGroupId="7")
        assert order not in session.new
    assert counts() == {"outbox": 2, "direct": 0}


@pytest.mark.usefixtures("orders")
@pytest.mark.parametrize("is_session", [True, False])
def test_a_dispatcher_that_only_locks_rows_sends_its_tasks_without_a_commit(
    lenient: sessionmaker[Session], engine: Engine, queue: Queue, caplog: pytest.LogCaptureFixture, is_session: bool
) -> None:
    batch = []
    with lenient() if is_session else engine.connect() as session:
        session.execute(select(Order.id).with_for_update(skip_locked=True))
        for n in range(3):
            batch.append(n)
            note.delay(batch)
        assert queue.bodies() == []
    assert sorted(arguments_in(body.encode())[0] or [] for body in queue.bodies()) == [[[0]], [[0, 1]], [[0, 1, 2]]]
    (warning,) = caplog.messages
    assert warning.startswith(f"{__file__}:") and "closed without a commit" in warning


def test_each_task_that_is_lost_with_its_session_is_reported(
    lenient: sessionmaker[Session], counts: Counts, caplog: pytest.LogCaptureFixture
) -> None:
    for end in ("rollback", "close", "close", "expunge_all"):
        session = lenient()
        session.execute(WRITE)
        note.delay()
        getattr(session, end)()
    del session
    gc.collect()
    assert counts() == {"outbox": 0, "direct": 0}
    assert ["never committed" in it for it in caplog.messages if "was not sent" in it] == [False, False, False, True]


@pytest.mark.parametrize("is_session", [True, False])
def test_strict_mode_only_logs_a_close_a_rollback_or_a_failed_commit(
    sessions: sessionmaker[Session], engine: Engine, counts: Counts, caplog: pytest.LogCaptureFixture, is_session: bool
) -> None:
    for end, error in [("rollback", None), ("close", None), ("commit", IntegrityError)]:
        caplog.clear()
        with pytest.raises(error) if error else nullcontext(), sessions() if is_session else engine.connect() as session:
            session.execute(text(FAILS_AT_COMMIT))
            note.delay()
            note.delay()
            getattr(session, end)()
        assert caplog.text.count("'note' was not sent") == 2
    assert counts() == {"outbox": 0, "direct": 0}


@pytest.mark.parametrize("is_session", [True, False])
def test_strict_mode_keeps_the_error_that_caused_a_close(
    sessions: sessionmaker[Session], engine: Engine, caplog: pytest.LogCaptureFixture, is_session: bool
) -> None:
    with pytest.raises(InterruptedError), sessions() if is_session else engine.connect() as session:
        session.execute(WRITE)
        note.delay()
        raise InterruptedError
    assert caplog.text.count("'note' was not sent") == 1


@pytest.mark.parametrize("is_session", [True, False])
def test_a_commit_without_an_answer_logs_its_task(
    sessions: sessionmaker[Session], engine: Engine, caplog: pytest.LogCaptureFixture, is_session: bool
) -> None:
    with pytest.raises(OperationalError), sessions.begin() if is_session else engine.begin() as session:
        note.delay()
        connection: Any = session.connection() if isinstance(session, Session) else session
        with socket.socket(fileno=os.dup(connection.connection.fileno())) as wire:
            wire.shutdown(socket.SHUT_RDWR)
    (warning,) = caplog.messages
    assert "'note' may not have been sent" in warning


def test_an_engine_without_postgres_still_sends(app: Celery, counts: Counts, caplog: pytest.LogCaptureFixture) -> None:
    use_sqlalchemy(app, engine := create_engine("sqlite://"))
    with engine.begin():
        note.delay()
    assert counts() == {"outbox": 0, "direct": 1}
    assert "needs PostgreSQL" in caplog.text


@pytest.mark.parametrize("end", ["commit", "rollback", "close"])
def test_a_task_that_outlives_another_databases_rollback_is_reported(
    sessions: sessionmaker[Session], counts: Counts, caplog: pytest.LogCaptureFixture, end: str
) -> None:
    with Session(create_engine("sqlite://")) as other, sessions.begin():
        other.execute(text("CREATE TABLE change (id int)"))
        note.delay()
        getattr(other, end)()
    assert counts() == {"outbox": 1, "direct": 0}
    assert ("another database's transaction" in caplog.text) == (end != "commit")


@pytest.mark.usefixtures("orders", "sessions")
def test_a_sharded_session_still_works(engine: Engine, counts: Counts) -> None:
    def every_shard(*_: object, **__: object) -> list[str]:
        return ["only"]

    with ShardedSession(lambda *_, **__: "only", every_shard, every_shard, shards={"only": engine}) as session:
        for end in (session.rollback, session.commit):
            session.add(Order())
            session.flush()
            note.delay()
            end()
    assert counts() == {"outbox": 1, "direct": 0}


@pytest.mark.usefixtures("orders")
def test_a_session_that_defaults_to_a_replica_is_unclear(app: Celery, engine: Engine) -> None:
    replica = create_engine(engine.url, poolclass=NullPool, connect_args={"options": "-c default_transaction_read_only=on"})

    class RoutingSession(Session):
        def get_bind(self, *_: object, **__: object) -> Engine:
            return engine if self._flushing else replica

    use_sqlalchemy(app, engine, replica, strict=True)
    with RoutingSession() as session:
        session.add(Order())
        session.flush()
        with pytest.raises(NotInTransaction, match="read-only"):
            note.delay()


def test_a_factory_of_sessions_is_no_transaction(sessions: Any) -> None:
    with tasks_in(sessions), pytest.raises(TypeError, match="but got a sessionmaker"):
        note.delay()


def test_a_task_from_a_commit_hook_goes_to_sqs(sessions: sessionmaker[Session], counts: Counts) -> None:
    event.listen(sessions, "after_commit", lambda _: note.delay())
    with sessions.begin() as session:
        session.execute(WRITE)
    assert counts() == {"outbox": 0, "direct": 1}


def test_a_session_may_join_a_tests_transaction(sessions: sessionmaker[Session], engine: Engine, counts: Counts) -> None:
    with engine.begin() as connection, sessions(bind=connection, join_transaction_mode="create_savepoint") as session:
        for end in (session.rollback, session.commit):
            session.begin()
            note.delay()
            end()
    assert counts() == {"outbox": 1, "direct": 0}


def test_the_commit_wakes_the_relay(app: Celery, engine: Engine, queue: Queue) -> None:
    use_sqlalchemy(app, engine, outbox=Outbox(wake_queue_url=queue.url))
    with engine.begin():
        note.delay()
        assert queue.bodies() == []
    assert queue.bodies() == ["wake"]


def test_an_unclear_transaction_is_an_error_in_strict_mode(sessions: sessionmaker[Session], engine: Engine, counts: Counts) -> None:
    with sessionmaker(create_engine(engine.url)).begin(), pytest.raises(NotInTransaction, match="not on an engine"):
        note.delay()
    with engine.execution_options(isolation_level="AUTOCOMMIT").begin():
        note.delay()
    with sessions.begin() as first, sessions.begin() as second:
        with pytest.raises(NotInTransaction, match="several"):
            note.delay()
        with tasks_in(first):
            note.delay()
        second.rollback()
    assert counts() == {"outbox": 1, "direct": 1}


def test_each_thread_uses_its_own_transaction(app: Celery, sessions: sessionmaker[Session], owner: psycopg.Connection[Any]) -> None:
    both_began = threading.Barrier(2, timeout=30)

    def request(end: str) -> None:
        with sessions.begin() as session:
            both_began.wait()
            app.send_task(end)
            getattr(session, end)()

    with ThreadPoolExecutor(2) as pool:
        list(pool.map(request, ["commit", "rollback"]))
    assert [message.message_type for message in enqueued(owner)] == ["commit"]


@pytest.mark.parametrize("is_async", [False, True])
def test_a_handler_finds_its_dependencys_session_or_warns(
    app: Celery, sessions: sessionmaker[Session], counts: Counts, is_async: bool
) -> None:
    def handler(session: Session) -> None:
        with pytest.raises(NotInTransaction, match="dependency"):
            app.send_task("note")
        session.execute(WRITE)
        app.send_task("note")
        session.commit()
        app.send_task("note")

    async def as_fastapi_does() -> None:
        await to_thread.run_sync(app.send_task, "without a session")
        with sessions() as session:
            await to_thread.run_sync(session.begin)
            if is_async:
                handler(session)
            else:
                await to_thread.run_sync(handler, session)

    asyncio.run(as_fastapi_does())
    assert counts() == {"outbox": 1, "direct": 2}


@pytest.mark.parametrize("sequel", ["retry", "replace", "chain", "callbacks", "errbacks"])
def test_a_tasks_rollback_does_not_lose_what_the_worker_sends_next(
    app: Celery, lenient: sessionmaker[Session], counts: Counts, sequel: str
) -> None:
    @app.task(bind=True, shared=False)
    def work(self: Task) -> None:
        session.execute(WRITE)
        group(note.s("rolled back")).delay()
        if sequel == "retry":
            raise self.retry()
        if sequel == "replace":
            raise self.replace(chain(note.s(), note.s()))
        if sequel == "errbacks":
            raise InterruptedError

    request: dict[str, object] = {"id": "one", "delivery_info": {}}
    if sequel in ("chain", "callbacks", "errbacks"):
        request[sequel] = [app.signature("next")]
    with lenient() as session:  # It is closed after the task, as by a task_postrun handler.
        build_tracer(work.name, work, app=app)("one", [], {}, request)
    assert counts() == {"outbox": 0, "direct": 1}
