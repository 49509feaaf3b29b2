"""Closing a session that would lose a message, and the manual's session for FastAPI."""

import asyncio
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, suppress
from typing import Any

import pytest
from fastapi import FastAPI, HTTPException
from sqlalchemy import create_engine, event, make_url, text
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from outbox_client import Message, NotCommitted, Outbox
from outbox_client.testing import enqueued

from .clients import CLIENTS, Undo, entered, wait
from .project import output_of
from .test_guides import blocks, page

WRITE = "INSERT INTO ticket DEFAULT VALUES"


class Base(DeclarativeBase):
    pass


class Ticket(Base):
    __tablename__ = "ticket"

    id: Mapped[int] = mapped_column(primary_key=True)


@pytest.fixture(autouse=True)
def tickets(owner: Any) -> Iterator[None]:
    owner.execute("CREATE TABLE ticket (id serial PRIMARY KEY, seat int UNIQUE INITIALLY DEFERRED)")
    yield
    owner.execute("DROP TABLE ticket")


@pytest.fixture(params=["sqlalchemy_session", "sqlalchemy_async_session"])
def library(request: pytest.FixtureRequest, owner_url: str) -> Iterator[Any]:
    with closing(CLIENTS[request.param](owner_url, False)) as client:
        yield client


def create_ticket(library: Any) -> None:
    """As a repository's function does."""
    library.connection.add(ticket := Ticket())
    wait(library.connection.commit())
    wait(library.connection.refresh(ticket))


def announce(library: Any) -> None:
    library.call("enqueue", "tickets", "created", {})


def test_closing_raises_for_a_message_after_the_commit_and_frees_the_connection(library: Any, owner: Any) -> None:
    def in_a_savepoint() -> None:
        with library.savepoint():
            announce(library)

    def after_an_empty_commit() -> None:
        wait(library.connection.commit())
        announce(library)

    for enqueue in (
        lambda: announce(library),
        lambda: library.call("enqueue_many", [Message("tickets", "created", {})]),
        lambda: wait(library.outbox.enqueue(wait(library.connection.connection()), "tickets", "created", {})),
        in_a_savepoint,
        after_an_empty_commit,
    ):
        with pytest.raises(NotCommitted, match=r"commit\(\) to flush\(\)"), entered(library.connection):
            create_ticket(library)
            enqueue()
        assert library.engine.pool.checkedout() == 0
    assert enqueued(owner) == []


def test_closing_raises_while_an_earlier_error_is_being_handled(library: Any) -> None:
    try:
        raise Undo
    except Undo:
        with pytest.raises(NotCommitted), entered(library.connection):
            create_ticket(library)
            announce(library)


def test_closing_keeps_the_error_that_caused_it(library: Any) -> None:
    async def request() -> None:
        async with library.connection:
            await library.outbox.enqueue(library.connection, "tickets", "created", {})
            raise Undo

    create_ticket(library)
    with pytest.raises(Undo):
        if library.is_async:
            wait(request())
        with library.connection:
            announce(library)
            raise Undo


@pytest.mark.parametrize("case", ["commit", "rollback", "savepoint", "flushed", "unflushed", "begin", "failed commit", "no message"])
def test_closing_is_quiet_if_the_application_has_decided(library: Any, owner: Any, case: str) -> None:
    session = library.connection
    with entered(session):
        create_ticket(library)
        if case == "begin":
            wait(session.commit())
            wait(session.begin())
        with suppress(Undo), library.savepoint():
            library.call("enqueue_many", [] if case == "no message" else [Message("tickets", "created", {})])
            if case == "savepoint":
                raise Undo
        if case in ("commit", "rollback"):
            wait(getattr(session, case)())
        elif case == "flushed":
            library.execute(WRITE)
        elif case == "unflushed":
            session.add(Ticket())
        elif case == "failed commit":
            library.execute("SELECT 1")
            event.listen(getattr(library.engine, "sync_engine", library.engine), "commit", lambda _: 1 / 0)
            with pytest.raises(ZeroDivisionError):
                wait(session.commit())
    assert len(enqueued(owner)) == (case == "commit")


def test_closing_is_quiet_without_an_earlier_change(library: Any, owner: Any) -> None:
    """As in a fixture that only closes, and after Flask's abort(), which is handled before the close."""
    for _ in range(2):
        with entered(library.connection):
            library.execute("SELECT * FROM ticket")
            wait(library.connection.commit())
            announce(library)
    assert enqueued(owner) == []


@pytest.mark.parametrize(("mode", "n_stored"), [("conditional_savepoint", 1), ("create_savepoint", 0)])
def test_closing_is_quiet_in_an_outer_transaction(library: Any, owner: Any, mode: str, n_stored: int) -> None:
    with entered(library.engine.begin()) as connection:
        library.connection = type(library.connection)(connection, join_transaction_mode=mode)
        with entered(library.connection):
            create_ticket(library)
            announce(library)
    assert len(enqueued(owner)) == n_stored


def test_a_loop_may_enqueue_before_each_change(library: Any, owner: Any) -> None:
    with entered(library.connection):
        for _ in range(3):
            announce(library)
            create_ticket(library)
    assert len(enqueued(owner)) == 3


WITHOUT_TEST_HELPERS = f"""
import sys
from sqlalchemy import create_engine, make_url, orm, text
from outbox_client import NotCommitted, Outbox

outbox = Outbox()
try:
    with orm.Session(create_engine(make_url(sys.argv[1]).set(drivername="postgresql+psycopg"))) as session:
        session.execute(text({WRITE!r}))
        session.commit()
        outbox.enqueue(session, "tickets", "created", {{}})
except NotCommitted:
    print("raised")
"""


def test_the_first_message_of_a_plain_program_is_checked(owner_url: str) -> None:
    assert output_of(sys.executable, "-c", WITHOUT_TEST_HELPERS, owner_url).strip() == "raised"


@pytest.fixture
def api(owner_url: str) -> Iterator[FastAPI]:
    engine = create_engine(make_url(owner_url).set(drivername="postgresql+psycopg"), pool_timeout=10)
    ((_, recipe),) = blocks(page("libraries/sqlalchemy.md").partition("\n## FastAPI\n")[2])
    names: dict[str, Any] = {"engine": engine}
    exec(recipe.replace("from models import engine\n", ""), names)
    api, dependency = FastAPI(), names["SessionDep"]

    @api.post("/{ending}", status_code=201)
    def sell(ending: str, given: dependency) -> None:  # type: ignore[valid-type]  # ty: ignore[invalid-type-form]
        session: Any = given
        session.execute(text(WRITE))
        session.rollback()
        session.execute(text("INSERT INTO ticket (seat) VALUES (1), (1)" if ending == "failed-commit" else WRITE))
        session.commit()
        Outbox().enqueue(session, "tickets", "created", {})
        if ending == "refusal":
            raise HTTPException(409)
        if ending == "crash":
            raise Undo

    yield api
    engine.dispose()


async def status_of(api: FastAPI, ending: str) -> int:
    """The status that a server would send, which a later error can't change."""
    sent: list[Any] = []

    async def send(message: Any) -> None:
        sent.append(message)

    scope = {"type": "http", "method": "POST", "path": f"/{ending}", "query_string": b"", "headers": []}
    with suppress(Undo, IntegrityError):
        await api(scope, asyncio.Queue[Any]().get, send)
    return int(sent[0]["status"])


def stored(owner: Any) -> tuple[int, int]:
    return owner.execute("TABLE ticket").rowcount, len(enqueued(owner))


@pytest.mark.parametrize(("ending", "status"), [("success", 201), ("refusal", 409), ("crash", 500), ("failed-commit", 500)])
def test_the_recipe_for_fastapi_answers_201_only_if_it_stored_both(api: FastAPI, owner: Any, ending: str, status: int) -> None:
    assert wait(status_of(api, ending)) == status
    assert stored(owner) == ((1, 1) if status == 201 else (0, 0))


def test_the_recipe_for_fastapi_serves_100_parallel_requests(api: FastAPI, owner: Any) -> None:
    async def main() -> list[int]:
        return await asyncio.gather(*(status_of(api, "success") for _ in range(100)))

    assert Counter(wait(main())) == {201: 100}
    assert stored(owner) == (100, 100)
