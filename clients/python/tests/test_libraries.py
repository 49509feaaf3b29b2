"""Ways to use a library that the shared suite doesn't cover."""

import asyncio
from collections.abc import Iterator
from contextlib import closing
from typing import Any
from uuid import uuid4

import asyncpg
import psycopg
import psycopg2
import pytest
import transaction
import zope.sqlalchemy
from sqlalchemy import Engine, create_engine, event, exc, make_url
from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session, async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, scoped_session, sessionmaker

from outbox_client import AsyncOutbox, NotInTransaction, Outbox, SetupError
from outbox_client._adapters import block
from outbox_client.testing import assert_enqueued, assert_not_enqueued, enqueued

from .clients import Client
from .queues import Queue
from .servers import CHECKOUT
from .test_guides import blocks


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "shop_order"
    id: Mapped[int] = mapped_column(primary_key=True)


@pytest.fixture
def outbox(queue: Queue, owner: Any) -> Outbox:
    return Outbox(wake_queue_url=queue.url)


@pytest.fixture
def engine(owner_url: str) -> Iterator[Engine]:
    engine = create_engine(make_url(owner_url).set(drivername="postgresql+psycopg"))
    Base.metadata.create_all(engine)
    yield engine
    engine.dispose()


@pytest.mark.parametrize("connect", [psycopg.connect, psycopg2.connect])
def test_a_drivers_implicit_transaction_counts(connect: Any, outbox: Outbox, owner_url: str, owner: Any, queue: Queue) -> None:
    with closing(connect(owner_url)) as connection:
        outbox.enqueue(connection, "orders", "t", {})
        assert_not_enqueued(owner)
        connection.commit()
    outbox.wake()
    assert_enqueued(owner)
    assert queue.bodies() == ["wake"]


def test_a_block_inside_the_drivers_own_cannot_wake_and_warns_once(
    outbox: Outbox, owner: Any, queue: Queue, caplog: pytest.LogCaptureFixture
) -> None:
    block._warn_once.cache_clear()
    for _ in range(2):
        with owner.transaction(), outbox.transaction(owner):
            outbox.enqueue(owner, "orders", "t", {})
    (warning,) = caplog.messages
    assert "outbox.transaction()" in warning
    assert queue.bodies() == []


def test_psycopgs_quiet_rollbacks_do_not_wake(outbox: Outbox, owner: Any, queue: Queue) -> None:
    with outbox.transaction(owner, force_rollback=True):
        outbox.enqueue(owner, "orders", "t", {})
    with outbox.transaction(owner):
        outbox.enqueue(owner, "orders", "t", {})
        raise psycopg.Rollback
    assert_not_enqueued(owner)
    assert queue.bodies() == []


@pytest.mark.parametrize("cursor_factory", [psycopg.RawCursor, psycopg.ClientCursor])
def test_psycopgs_other_cursors_and_its_pipeline_work(
    cursor_factory: Any, outbox: Outbox, owner_url: str, owner: Any, queue: Queue
) -> None:
    with psycopg.connect(owner_url, cursor_factory=cursor_factory) as connection, connection.pipeline(), outbox.transaction(connection):
        outbox.enqueue(connection, "orders", "t", {}, message_group=7)
    assert_enqueued(owner, message_group=7)
    assert queue.bodies() == ["wake"]


def test_a_pipeline_in_autocommit_mode_is_no_transaction(outbox: Outbox, owner: Any, queue: Queue) -> None:
    with owner.pipeline():
        owner.execute("SELECT pg_sleep(0.05)")
        with pytest.raises(NotInTransaction):
            outbox.enqueue(owner, "orders", "t", {})
        with outbox.transaction(owner):
            outbox.enqueue(owner, "orders", "t", {})
    assert_enqueued(owner)
    assert queue.bodies() == ["wake"]


def test_tasks_that_share_asyncpgs_pool_keep_their_transactions_apart(owner_url: str, owner: Any, queue: Queue) -> None:
    outbox = AsyncOutbox(wake_queue_url=queue.url)

    async def place(pool: Any, n: int) -> None:
        async with pool.acquire() as connection, outbox.transaction(connection, isolation="repeatable_read"):
            await outbox.enqueue(connection, "orders", "t", n)
            assert n % 2 == 0

    async def main() -> None:
        async with asyncpg.create_pool(owner_url, min_size=2, max_size=2) as pool:
            await asyncio.gather(*(place(pool, n) for n in range(6)), return_exceptions=True)
            with pytest.raises(TypeError, match="got a Pool"):
                await outbox.enqueue(pool, "orders", "t", {})  # type: ignore[arg-type]

    asyncio.run(main())
    assert sorted(message.payload for message in enqueued(owner)) == [0, 2, 4]
    assert queue.bodies()


def test_the_wrong_kind_of_connection_is_explained(outbox: Outbox, engine: Engine, owner: Any) -> None:
    with pytest.raises(TypeError, match="connection or session of your transaction"):
        outbox.enqueue(engine, "orders", "t", {})  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="is async"):
        outbox.enqueue(AsyncSession(), "orders", "t", {})  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="not async"):
        asyncio.run(AsyncOutbox().enqueue(Session(), "orders", "t", {}))  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="not async"):
        asyncio.run(AsyncOutbox().enqueue(owner, "orders", "t", {}))
    with Session(engine) as session, pytest.raises(TypeError, match="commit hook"):
        outbox.transaction(session)


def test_a_session_that_joins_a_transaction_wakes_with_the_real_commit(outbox: Outbox, engine: Engine, queue: Queue) -> None:
    with engine.begin() as connection:
        with Session(connection, join_transaction_mode="create_savepoint") as session:
            outbox.enqueue(session, "orders", "t", {})
            session.commit()
        assert queue.bodies() == []
    assert queue.bodies() == ["wake"]


def test_scoped_sessions_work(outbox: Outbox, engine: Engine, owner: Any, queue: Queue) -> None:
    session = scoped_session(sessionmaker(engine))
    outbox.enqueue(session, "orders", "sync", {})
    session.commit()

    async def main() -> None:
        async_engine = create_async_engine(engine.url)
        session = async_scoped_session(async_sessionmaker(async_engine), asyncio.current_task)
        await AsyncOutbox().enqueue(session, "orders", "async", {})
        await session.commit()
        await async_engine.dispose()

    asyncio.run(main())
    assert [message.message_type for message in enqueued(owner)] == ["sync", "async"]
    assert queue.bodies() == ["wake"]


def test_a_session_is_flushed_first_and_its_errors_stay_its_own(outbox: Outbox, engine: Engine) -> None:
    with Session(engine) as session:
        session.add(Order(id=2**40))
        with pytest.raises(exc.DataError):
            outbox.enqueue(session, "orders", "t", {})


def test_a_refused_call_does_not_flush_an_autocommit_session(outbox: Outbox, engine: Engine, owner: Any) -> None:
    with Session(engine.execution_options(isolation_level="AUTOCOMMIT")) as session, pytest.raises(NotInTransaction):
        session.add(Order(id=-1))
        outbox.enqueue(session, "orders", "t", {})
    assert owner.execute("SELECT id FROM shop_order WHERE id = -1").fetchall() == []


def test_another_database_than_postgres_is_explained(outbox: Outbox) -> None:
    with Session(create_engine("sqlite://")) as session, pytest.raises(SetupError, match="needs PostgreSQL"):
        outbox.enqueue(session, "orders", "t", {})


def test_a_flush_event_may_enqueue(outbox: Outbox, engine: Engine, owner: Any, queue: Queue) -> None:
    with Session(engine) as session, session.begin():
        event.listen(session, "after_flush", lambda *_: outbox.enqueue(session, "orders", "t", {}))
        session.add(Order())
    assert_enqueued(owner)
    assert queue.bodies() == ["wake"]


def test_pyramids_transaction_manager_commits_a_message_that_is_the_only_write(outbox: Outbox, engine: Engine, owner: Any) -> None:
    manager = transaction.TransactionManager(explicit=True)
    zope.sqlalchemy.register(session := Session(engine), transaction_manager=manager)
    with manager:
        outbox.enqueue(session, "orders", "t", {})
    assert_enqueued(owner)


def test_a_zope_without_its_private_field_fails_loudly(outbox: Outbox, engine: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr("zope.sqlalchemy.datamanager._SESSION_STATE")
    with Session(engine) as session, pytest.raises(AttributeError, match="_SESSION_STATE"):
        outbox.enqueue(session, "orders", "t", {})


def test_the_readmes_only_example_sends_the_orders_id(engine: Engine, owner: Any) -> None:
    ((_, code),) = blocks((CHECKOUT / "clients/python/README.md").read_text("utf-8"))
    exec(code, {"engine": engine, "order": Order()})
    assert assert_enqueued(owner).payload == owner.execute("SELECT max(id) AS order_id FROM shop_order").fetchone() != {"order_id": None}


@pytest.mark.parametrize("sql", ["SELECT 1 / 0", "SELECT * FROM absent"])
def test_the_applications_error_in_a_pipeline_stays_its_own(sql: str, outbox: Outbox, owner: Any) -> None:
    with pytest.raises(psycopg.DatabaseError), owner.pipeline(), outbox.transaction(owner):
        owner.execute(sql)
        outbox.enqueue(owner, "orders", "t", {})


@pytest.mark.parametrize("convert", [bytes, lambda data: bytes(data).decode().upper(), lambda _: None])
def test_a_loader_that_alters_results_never_makes_a_duplicate(convert: Any, outbox: Outbox, engine: Engine, owner_url: str) -> None:
    loader = type("Altering", (psycopg.adapt.Loader,), {"load": staticmethod(convert)})
    with closing(psycopg.connect(owner_url)) as bare, engine.connect() as wrapped:
        pairs: list[tuple[Any, Any]] = [(bare, bare), (wrapped, wrapped.connection.driver_connection)]
        for connection, driver in pairs:
            driver.adapters.register_loader("text", loader)
            with pytest.raises(SetupError, match="unexpected"):
                outbox.receive(connection, "billing", uuid4())


def test_an_empty_schema_is_refused(owners_client: Client, owner: Any) -> None:
    with pytest.raises(ValueError, match="schema"), owners_client.configured(schema=""), owners_client.transaction():
        owners_client.call("enqueue", "orders", "t", {})
    with pytest.raises(ValueError, match="schema"):
        owners_client.outbox.for_source("acme", schema="")
    with pytest.raises(ValueError, match="schema"):
        assert_not_enqueued(owner, schema="")
