"""The inbox with SQLAlchemy's sessions and Django's blocks, and inside their transactional tests."""

from contextlib import nullcontext, suppress
from itertools import product
from typing import Any

import pytest
from asgiref.sync import async_to_sync, sync_to_async
from celery import Celery
from django.db import IntegrityError, OperationalError, connections, transaction
from django.test import TestCase
from sqlalchemy import create_engine, event, func, insert, select, text
from sqlalchemy.exc import DataError
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, scoped_session, sessionmaker

from outbox_client import Inbox, NotCommitted, NotInTransaction, ReceivedMessage, SetupError
from outbox_client._coroutines import resolved
from outbox_client.celery import tasks_in, use_django, use_sqlalchemy
from outbox_client.django.testing import assert_enqueued

from ..clients import entered, wait
from . import libraries
from .conftest import Effects, only
from .libraries import FAILS, FAILS_AT_COMMIT, Library, SqlAlchemy, new_record


class Base(DeclarativeBase):
    pass


class Effect(Base):
    __tablename__ = "effect"
    name: Mapped[str] = mapped_column(primary_key=True)
    once: Mapped[int | None]


def add(session: Any, message: ReceivedMessage) -> None:
    session.add(Effect(name=message.text()))


def fail_then_handle_twice(library: Library) -> None:
    async def catches(tx: Any, _: ReceivedMessage) -> None:
        await library.write(tx, "half")
        with suppress(Exception):
            await library.execute(tx, FAILS)

    inbox, record = library.inbox(), new_record()
    with pytest.raises(NotCommitted):
        library.handle(inbox, record, catches)
    assert [library.handle(inbox, record) for _ in range(2)] == ["handled", "duplicate"]


@only("sqlalchemy_psycopg")
def test_a_session_is_committed_with_its_events_and_then_unusable(library: Library, effects: Effects) -> None:
    inbox, sessions = library.inbox(), list[Session]()
    inbox.handle(new_record("a"), add)
    event.listen(library.database, "after_commit", lambda session: sessions.append(session))
    inbox.handle(new_record("b"), add)
    assert (effects(), len(sessions)) == (["a", "b"], 1)
    with pytest.raises(NotInTransaction):
        sessions[0].execute(select(Effect))


@only("sqlalchemy_psycopg")
def test_work_that_a_session_drops_by_accident_fails_the_message(library: Library, effects: Effects) -> None:
    def closes(session: Session, message: ReceivedMessage) -> None:
        with session:
            add(session, message)
            getattr(session, message.text())()
            session.execute(select(1))

    def catches(session: Session, _: ReceivedMessage) -> None:
        session.add(Effect(name="too large", once=2**40))
        with suppress(DataError):
            session.commit()

    for handler in (closes, catches):
        with pytest.raises(NotCommitted):
            library.inbox().handle(new_record("flush"), handler)
    assert (library.inbox().handle(new_record("commit"), closes), effects()) == ("handled", ["commit"])


@only("sqlalchemy_psycopg")
def test_resetting_a_session_fails_only_if_it_discards_work(library: Library, effects: Effects) -> None:
    def resets(session: Session, message: ReceivedMessage) -> None:
        session.add(Effect(name=message.text()))
        getattr(session, message.text())()
        session.reset()

    with pytest.raises(NotCommitted, match="without a commit"):
        library.inbox().handle(new_record("flush"), resets)
    assert (library.inbox().handle(new_record("commit"), resets), effects()) == ("handled", ["commit"])


@only("sqlalchemy_psycopg")
def test_closing_a_session_fails_only_after_a_select_that_may_write(library: Library) -> None:
    def handle(query: Any) -> object:
        return library.inbox().handle(new_record(), lambda session, _: (session.execute(query), session.close()))

    inserted = insert(Effect).values(name="a").returning(Effect.name).cte()
    for query in (select(inserted), select(func.outbox.enqueue(text("'orders', 'next', '{}'")))):
        with pytest.raises(NotCommitted, match="closed its session"):
            handle(query)
    assert handle(select(Effect).with_for_update()) == handle(select(func.count(Effect.name))) == "handled"


@only("sqlalchemy_psycopg")
def test_a_scoped_session_that_picks_its_own_engine_joins_the_transaction(library: SqlAlchemy, effects: Effects) -> None:
    class AsInFlask(Session):
        def get_bind(self, *_: object, **__: object) -> Any:
            return library.engine

    def handler(_: object, message: ReceivedMessage) -> None:
        add(scoped, message)
        scoped.commit()
        int(message.text())

    scoped = scoped_session(sessionmaker(class_=AsInFlask))
    before = scoped()
    Inbox(scoped, "billing").consume(
        {"Records": [new_record("no number"), new_record("1")]}, None, handler, report_batch_item_failures=True
    )
    assert (effects(), scoped()) == (["1"], before)


@only("sqlalchemy_psycopg")
def test_a_second_engine_and_autocommit_are_refused(library: SqlAlchemy, effects: Effects) -> None:
    engine, record = library.engine, new_record()
    with pytest.raises(SetupError, match="second engine"):
        Inbox(sessionmaker(engine, binds={Effect: create_engine(engine.url)}), "billing").handle(record, add)
    with pytest.raises(SetupError, match="AUTOCOMMIT"):
        Inbox(sessionmaker(engine.execution_options(isolation_level="AUTOCOMMIT")), "billing").handle(record, add)
    assert (library.handle(library.inbox(), record), effects()) == ("handled", ["a"])


@only("sqlalchemy_psycopg")
def test_a_connection_for_a_named_engine_is_the_inboxs_or_may_not_write(library: SqlAlchemy, effects: Effects) -> None:
    def handler(session: Session, message: ReceivedMessage) -> None:
        session.connection(bind_arguments={"bind": library.engine}).execute(insert(Effect).values(name=message.text()))
        session.commit()
        int(message.text())

    batch = {"Records": [new_record("no number"), new_record("1")]}
    Inbox(sessionmaker(library.engine), "billing").consume(batch, None, handler, report_batch_item_failures=True)
    assert effects() == ["1"]

    reader = library.engine.execution_options()  # A reader whose URL leads to the writer
    with pytest.raises(NotCommitted, match="through another connection"):
        Inbox(sessionmaker(reader), "billing").handle(new_record("2"), handler)
    assert effects() == ["1"]


@only("sqlalchemy_psycopg", "sqlalchemy_psycopg2", "sqlalchemy_asyncpg")
def test_only_sqlalchemys_test_recipe_may_have_an_outer_transaction(library: SqlAlchemy, effects: Effects) -> None:
    with entered(library.engine.connect()) as connection:
        wait(connection.begin())
        library.database.configure(bind=connection)
        with pytest.raises(SetupError, match="already open"):
            library.handle(library.inbox(), new_record())

        library.database.configure(join_transaction_mode="create_savepoint")
        fail_then_handle_twice(library)
        assert list(wait(connection.scalars(text("SELECT name FROM effect")))) == ["a"]
    assert effects() == []


@only("django")
def test_only_djangos_test_case_may_have_an_outer_transaction(library: Library, effects: Effects) -> None:
    alias = library.database
    with transaction.atomic(alias), pytest.raises(SetupError, match="already open"):
        library.handle(library.inbox(), new_record())
    transaction.set_autocommit(False, alias)
    with pytest.raises(SetupError, match="already open"):
        library.handle(library.inbox(), new_record())
    transaction.set_autocommit(True, alias)

    case: Any = type("Case", (TestCase,), {"databases": {alias}})
    atomics = case._enter_atomics()
    fail_then_handle_twice(library)
    library.handle(library.inbox(), new_record(), lambda tx, _: library.enqueue(tx, "next"))
    assert_enqueued("orders", "next", using=alias)
    case._rollback_atomics(atomics)
    assert effects() == []


@pytest.mark.parametrize(
    ("name", "method"),
    [
        ("django", "atomic"),
        ("django", "atomic without SQL"),
        *product(("sqlalchemy_psycopg", "sqlalchemy_asyncpg"), ("begin", "begin_nested")),
    ],
)
def test_an_error_may_be_caught_outside_a_block_but_not_inside(name: str, method: str, library: Library, effects: Effects) -> None:
    async def fail(tx: Any) -> None:
        if name == "django":
            with transaction.mark_for_rollback_on_error(tx.alias):  # As in `save()`
                await library.execute(tx, FAILS if method == "atomic" else str(1 / 0))
        tx.add(Effect(name="too large", once=2**40))
        await resolved(tx.flush())

    async def handler(tx: Any, message: ReceivedMessage) -> None:
        with suppress(Exception):
            async with libraries.entered(library.savepoint(tx) if name == "django" else getattr(tx, method)()):
                await library.write(tx, "in the block")
                with suppress(Exception) if message.text() == "inside" else nullcontext():
                    await fail(tx)
        await library.write_body(tx, message)

    with pytest.raises(NotCommitted, match="inside a nested block"):
        library.handle(library.inbox(), new_record("inside"), handler)
    assert (library.handle(library.inbox(), new_record("outside"), handler), effects()) == ("handled", ["outside"])


@only("sqlalchemy_psycopg", "sqlalchemy_psycopg_async", "sqlalchemy_asyncpg", "django")
def test_a_celery_task_commits_and_rolls_back_with_its_handler(library: Library, effects: Effects) -> None:
    async def handler(tx: Any, message: ReceivedMessage) -> None:
        with tasks_in(tx) if isinstance(library, SqlAlchemy) else nullcontext():
            app.send_task("first")
            await library.execute(tx, "SELECT 1")
            app.send_task("last")
        int(message.text())

    with Celery(broker="memory://", set_as_current=False) as app:
        if isinstance(library, SqlAlchemy):
            use_sqlalchemy(app, strict=True)
        else:
            use_django(app, using=library.database, strict=True)
        library.consume(library.inbox(), [new_record("no number"), new_record("1")], handler)
        with app.connection_for_read() as broker:
            assert broker.SimpleQueue("celery").qsize() == 0
    assert effects() == ["first", "last"]


@only("django")
def test_djangos_hooks_run_only_after_a_real_commit(library: Library) -> None:
    alias, record, committed = library.database, new_record(), list[bool]()

    def handle(step: Any) -> object:
        def handler(_: ReceivedMessage) -> None:
            transaction.on_commit(lambda: committed.append(True), alias)
            step()

        return library.inbox().handle(record, handler)

    for step in (lambda: transaction.set_rollback(True, alias), transaction.atomic(alias).__enter__, connections[alias].close):
        with pytest.raises(NotCommitted):
            handle(step)
    assert (handle(list), committed) == ("handled", [True])


@only("django")
def test_a_deadlock_in_a_hook_is_reported(library: Library, effects: Effects, caplog: pytest.LogCaptureFixture) -> None:
    def deadlock() -> None:
        connections[library.database].cursor().execute("DO $$ BEGIN RAISE deadlock_detected USING MESSAGE = 's3cret'; END $$")

    async def handler(tx: Any, message: ReceivedMessage) -> None:
        await library.write_body(tx, message)
        transaction.on_commit(deadlock, library.database)

    errors = list[Exception]()
    with pytest.raises(OperationalError) as failure:
        library.handle(library.inbox(on_error=lambda error, _: errors.append(error)), new_record(), handler)
    assert (effects(), errors) == (["a"], [failure.value])
    assert "message failed" in caplog.text and "s3cret" not in caplog.text


@only("django")
def test_an_async_handler_on_django_is_sent_to_async_to_sync_which_works(library: Library, effects: Effects) -> None:
    async def handler(message: ReceivedMessage) -> None:
        await sync_to_async(library.native(library.write_body))(message)  # As Django's async queries do
        if failures:
            raise failures.pop()

    inbox, record, failures = library.inbox(), new_record(), [TimeoutError()]
    with pytest.raises(NotCommitted, match="async_to_sync") as refusal:
        inbox.handle(record, handler)
    assert "AsyncInbox" not in str(refusal.value)
    with pytest.raises(TimeoutError):
        inbox.handle(record, async_to_sync(handler))
    assert (inbox.handle(record, async_to_sync(handler)), effects()) == ("handled", ["a"])


@only("django")
def test_an_async_on_error_on_django_is_sent_to_async_to_sync_which_works(library: Library) -> None:
    async def on_error(error: Exception, _: object) -> None:
        errors.append(type(error))

    errors = list[type]()
    with pytest.raises(TypeError, match="async_to_sync"):
        library.inbox(on_error=on_error)
    with pytest.raises(ZeroDivisionError):
        library.inbox(on_error=async_to_sync(on_error)).handle(new_record(), lambda _: 1 / 0)
    assert errors == [ZeroDivisionError]


@only("django")
def test_a_deferred_constraints_error_can_be_caught_only_after_check_constraints(library: Library, effects: Effects) -> None:
    async def handler(tx: Any, message: ReceivedMessage) -> None:
        with suppress(IntegrityError), library.savepoint(tx):
            await library.execute(tx, FAILS_AT_COMMIT)
            if message.text() == "checked":
                tx.check_constraints()
        await library.write_body(tx, message)

    with pytest.raises(IntegrityError):
        library.handle(library.inbox(), new_record("unchecked"), handler)
    assert (library.handle(library.inbox(), new_record("checked"), handler), effects()) == ("handled", ["checked"])
