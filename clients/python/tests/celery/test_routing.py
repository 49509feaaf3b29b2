"""Sessions with several engines: a message or a task uses the connection that holds the change."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, nullcontext
from typing import Any

import pytest
from celery import Celery
from flask import Flask
from flask_sqlalchemy import SQLAlchemy
from sqlalchemy import Delete, Engine, StaticPool, Update, create_engine, make_url, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.ext.horizontal_shard import ShardedSession
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from outbox_client import NotCommitted, NotInTransaction, Outbox, SetupError
from outbox_client._coroutines import resolved
from outbox_client.celery import use_sqlalchemy
from outbox_client.testing import assert_enqueued, assert_not_enqueued, enqueued

from ..clients import wait
from ..inbox.libraries import entered
from ..queues import Queue
from ..standby import Pair
from .routing import MOMENTS, SECOND_COMMIT_FAILED, WAYS, Sale, Shop, reads_from_standby, send, shop_on
from .tasks import note

Router = Callable[[Session, Any], bool]  # Whether a statement goes to the primary
OpenShop = Callable[..., Shop]

READERS = ("standby", "standby with autocommit", "primary", "primary with autocommit")
pytestmark = pytest.mark.filterwarnings(SECOND_COMMIT_FAILED)
sync_and_async = pytest.mark.parametrize("driver", ["psycopg", "asyncpg"])


def as_in_the_manual(session: Session, clause: Any) -> bool:
    return session._flushing or isinstance(clause, Update | Delete)


def by_flushing(session: Session, _: Any) -> bool:
    return session._flushing


@pytest.fixture
def open_shop(app: Celery, replicated: Pair) -> Iterator[OpenShop]:
    def engine_for(url: str, driver: str, **options: Any) -> Any:
        create: Any = create_async_engine if driver == "asyncpg" else create_engine
        engine = create(make_url(url).set(drivername=f"postgresql+{driver}"), **options)
        cleanup.callback(lambda: wait(engine.dispose()))
        return engine

    def open_shop(driver: str, reader: str, is_write: Router = as_in_the_manual) -> Shop:
        url = replicated.standby_url if reader.startswith("standby") else replicated.primary_url
        options = {"isolation_level": "AUTOCOMMIT"} if reader.endswith("autocommit") else {}
        writer, replica = engine_for(replicated.primary_url, driver), engine_for(url, driver, **options)

        class Routing(Session):
            primary = writer

            def get_bind(self, mapper: Any = None, clause: Any = None, **_: Any) -> Any:
                engine = writer if is_write(self, clause) else replica
                return getattr(engine, "sync_engine", engine)

        use_sqlalchemy(app)
        sessions = async_sessionmaker(sync_session_class=Routing) if driver == "asyncpg" else sessionmaker(class_=Routing)
        return cleanup.enter_context(shop_on(replicated.primary_url, sessions))

    with ExitStack() as cleanup:
        yield open_shop


@sync_and_async
@pytest.mark.parametrize("reader", READERS)
@pytest.mark.parametrize("way", WAYS)
def test_a_message_commits_only_with_its_change(open_shop: OpenShop, queue: Queue, driver: str, reader: str, way: str) -> None:
    wait(open_shop(driver, reader).check_every_transaction(way))
    assert queue.bodies() == []


def test_the_assertions_look_at_the_primary(open_shop: OpenShop) -> None:
    shop = open_shop("psycopg", "standby")
    wait(shop.sell("enqueue", "first", "commit"))
    with shop.sessions() as session, pytest.raises(AssertionError, match="found 1"):
        assert_not_enqueued(session)


@sync_and_async
def test_a_session_that_enqueues_nothing_is_never_asked_for_a_write(open_shop: OpenShop, queue: Queue, driver: str) -> None:
    writes = []

    def noting(session: Session, clause: Any) -> bool:
        writes.append(as_in_the_manual(session, clause))
        return writes[-1]

    async def read() -> None:
        async with entered(open_shop(driver, "standby", noting).sessions()) as session:
            await resolved(session.execute(text("SELECT 1")))
            note.delay()
            async with entered(session.begin_nested()):
                assert await reads_from_standby(session)
            await resolved(session.commit())

    wait(read())
    assert (any(writes), len(queue.bodies())) == (False, 1)


@sync_and_async
@pytest.mark.parametrize("reader", READERS)
@pytest.mark.parametrize("way", WAYS)
def test_a_router_that_separates_a_message_from_its_change_is_refused(
    open_shop: OpenShop, queue: Queue, driver: str, reader: str, way: str
) -> None:
    shop = open_shop(driver, reader, by_flushing)
    # Otherwise the call itself fails, because its connection is read-only or has no transaction.
    fails_at_commit = reader == "primary" or (reader, way) == ("standby", "tasks_in")
    for moment in MOMENTS:
        with pytest.raises(NotCommitted, match="bind_arguments") if fails_at_commit else pytest.raises((NotInTransaction, DBAPIError)):
            wait(shop.sell(way, moment, "commit"))
    assert (shop.take_counts(), queue.bodies()) == ((0, 0), [])


@pytest.mark.parametrize(
    ("steps", "is_refused"),
    [
        (["message", "change elsewhere"], True),
        (["cancel", "change elsewhere"], True),
        (["message", "undone change here", "change elsewhere"], True),
        (["message", "change here", "change elsewhere"], False),
        (["message", "clock here", "change elsewhere"], True),
        (["message", "function here", "change elsewhere"], False),
        (["message", "keyword elsewhere"], False),
        (["message", "read elsewhere"], False),
        (["message", "undone change elsewhere"], False),
        (["undone message", "change elsewhere"], False),
        (["assertion", "change elsewhere"], False),
    ],
)
@pytest.mark.usefixtures("orders")
def test_a_commit_is_refused_only_if_the_messages_connection_has_no_change(
    engine: Engine, owner: Any, steps: list[str], is_refused: bool
) -> None:
    other = create_engine("sqlite://", poolclass=StaticPool)
    Sale.metadata.create_all(other)
    actions: dict[str, Callable[[], object]] = {
        "message": lambda: Outbox().enqueue(session, "orders", "sold", {}),
        "cancel": lambda: Outbox().cancel(session, 0),
        "assertion": lambda: assert_not_enqueued(session),
        "change here": lambda: session.execute(text("CREATE TEMPORARY TABLE change () ON COMMIT DROP")),
        "clock here": lambda: session.execute(text("SELECT now()")),
        "function here": lambda: session.execute(text("SELECT celery_write(1)")),
        "keyword elsewhere": lambda: session.execute(text("WITH a AS (SELECT 'delete') SELECT * FROM a"), bind_arguments={"bind": other}),
        "change elsewhere": lambda: session.add(Sale(number=1)),
        "read elsewhere": lambda: session.get(Sale, 1),
    }
    with Session(engine, binds={Sale: other}) as session:
        session.connection()
        for step in steps:
            with session.begin_nested() if step.startswith("undone") else nullcontext() as savepoint:
                actions[step.removeprefix("undone ")]()
                if savepoint:
                    session.flush()
                    savepoint.rollback()
        with pytest.raises(NotCommitted) if is_refused else nullcontext():
            session.commit()
    with Session(other) as session:
        assert session.query(Sale).count() == ("change elsewhere" in steps and not is_refused)
    assert len(enqueued(owner)) == ("message" in steps and not is_refused)


@pytest.mark.parametrize("way", ["enqueue", "tasks_in"])
def test_the_writers_connection_works_with_a_router_that_looks_only_at_flushing(open_shop: OpenShop, way: str) -> None:
    shop = open_shop("psycopg", "standby", by_flushing)
    for end in ("rollback", "commit"):
        with shop.sessions() as session:
            session.add(Sale(number=1))
            wait(send(way, session.connection(bind_arguments={"bind": session.primary})))
            getattr(session, end)()
    assert shop.take_counts() == (1, 1)


def test_a_session_without_a_router_uses_its_default_bind(engine: Engine, owner: Any) -> None:
    class KnowsOnlyItsTables(Session):
        def get_bind(self, mapper: Any = None, clause: Any = None, **_: Any) -> Any:
            return engine if clause is None else {"sale": other}[clause.table.name]

    other, flask = create_engine("sqlite://"), Flask(__name__)
    flask.config.update(SQLALCHEMY_DATABASE_URI=engine.url, SQLALCHEMY_BINDS={"other": "sqlite://"})
    database = SQLAlchemy(flask)
    with flask.app_context():
        sessions: list[Any] = [Session(engine, binds={Sale: other}), scoped_session(sessionmaker(engine)), database.session]
        for session in (*sessions, KnowsOnlyItsTables()):
            Outbox().enqueue(session, "orders", "sold", {})
            assert_enqueued(session.connection())
            session.close()
        database.engine.dispose()


def test_the_mapper_finds_the_connection_of_a_flask_models_bind(engine: Engine, owner: Any) -> None:
    flask = Flask(__name__)
    flask.config.update(SQLALCHEMY_DATABASE_URI="sqlite://", SQLALCHEMY_BINDS={"orders": engine.url})
    database: Any = SQLAlchemy(flask)
    model = type("Order", (database.Model,), {"__bind_key__": "orders", "id": database.Column(database.Integer, primary_key=True)})
    with flask.app_context():
        wait(send("enqueue", database.session.connection(bind_arguments={"mapper": model})))
        database.session.commit()
        database.engines["orders"].dispose()
    assert_enqueued(owner)


def test_a_session_that_cannot_choose_a_bind_is_told_what_to_pass(app: Celery, engine: Engine, queue: Queue, owner: Any) -> None:
    def every_shard(*_: object, **__: object) -> list[str]:
        return ["only"]

    use_sqlalchemy(app)
    sharded = ShardedSession(lambda *_, **__: "only", every_shard, every_shard, shards={"only": engine})
    cases: list[tuple[Session, dict[str, Any]]] = [(sharded, {"shard_id": "only"}), (Session(binds={Sale: engine}), {"mapper": Sale})]
    for session, arguments in cases:
        with session:
            for way in ("enqueue", "tasks_in"):
                with pytest.raises(SetupError, match=r"mapper.*shard_id"):
                    wait(send(way, session))
            wait(send("enqueue", session.connection(bind_arguments=arguments)))
    assert queue.bodies() == []
