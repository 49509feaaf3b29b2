"""Which transaction a call runs in: the cases that the random programs don't reach, and correct programs that must not be refused."""

import asyncio
import gc
import weakref
from collections.abc import Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from typing import Any
from unittest import mock

import psycopg
import psycopg2
import psycopg_pool
import pytest
from sqlalchemy import text
from sqlalchemy.ext.asyncio import async_sessionmaker
from sqlalchemy.orm import Session

from outbox_client import AsyncOutbox, MessageRefused, NotCommitted, NotInTransaction, Outbox, SetupError
from outbox_client._scopes import stack_of
from outbox_client.testing import enqueued

from .clients import CLIENTS, Client, SqlAlchemyClient, Undo, entered, wait
from .programs import inside, resolved

outbox = Outbox()


@pytest.fixture(params=[name for name in CLIENTS if "async" in name])
def library(request: pytest.FixtureRequest, owner_url: str, owner: Any) -> Iterator[Client]:
    with closing(CLIENTS[request.param](owner_url, False)) as client:
        yield client


def only(*names: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("library", names, indirect=True)


def begin(client: Client, *, nested: bool = False) -> Any:
    if isinstance(client, SqlAlchemyClient):
        return client.connection.begin_nested() if nested else client.connection.begin()
    return client.outbox.transaction(client.connection)


def call(client: Client, n: int = 1) -> Any:
    return client.outbox.enqueue(client.connection, "orders", "t", n)


async def call_after(gate: asyncio.Event, client: Client, n: int = 1) -> None:
    await gate.wait()
    await call(client, n)


def stored(owner: Any) -> list[int]:
    return sorted(message.payload for message in enqueued(owner))


def test_tasks_and_coroutines_that_finish_inside_the_transaction_work(library: Client, owner: Any) -> None:
    async def in_savepoint(coroutine: Any) -> None:
        async with begin(library, nested=True):
            await coroutine

    async def main() -> None:
        gate, early = asyncio.Event(), call(library, 1)
        async with begin(library):
            await asyncio.gather(early, call(library, 2))
            await asyncio.create_task(in_savepoint(call(library, 3)))
            async with begin(library, nested=True):
                task = asyncio.create_task(call_after(gate, library, 4))
            gate.set()
            await task

    wait(main())
    assert stored(owner) == [1, 2, 3, 4]


def test_a_background_task_may_open_its_own_transaction_after_the_commit(library: Client, owner: Any) -> None:
    async def background(gate: asyncio.Event) -> None:
        with pytest.raises(NotInTransaction, match="has ended"):
            await call_after(gate, library)
        async with begin(library):
            await call(library, 2)

    async def main() -> None:
        async with begin(library):
            task = asyncio.create_task(background(gate := asyncio.Event()))
        gate.set()
        await task

    wait(main())
    assert stored(owner) == [2]


def test_a_missing_await_fails_the_commit(library: Client, owner: Any) -> None:
    async def main() -> None:
        with pytest.raises(NotCommitted, match="not awaited"):
            async with begin(library):
                await call(library)
                forgotten = call(library)
        async with begin(library):
            with pytest.raises(NotInTransaction):
                await forgotten
            await call(library, 2)

    wait(main())
    assert stored(owner) == [2]


@only("sqlalchemy_async_session", "sqlalchemy_async_connection")
def test_a_branch_cannot_enqueue_after_the_rollback_of_an_implicit_transaction(library: Client, owner: Any) -> None:
    async def branch() -> None:
        await gate.wait()
        await library.connection.execute(text("SELECT 1"))
        await call(library)

    async def main() -> None:
        await call(library)
        task = asyncio.create_task(branch())
        await library.connection.rollback()
        gate.set()
        with pytest.raises(NotInTransaction):
            await task
        for end in (library.connection.rollback, library.connection.commit) * 2:
            await call(library, 2)
            await asyncio.shield(end())
            await asyncio.create_task(call_after(gate, library, 3))

    gate = asyncio.Event()
    wait(main())
    assert stored(owner) == [2, 2, 3, 3]


@only("sqlalchemy_async_session")
def test_a_branch_cannot_enqueue_in_the_session_of_a_finished_request(library: SqlAlchemyClient) -> None:
    async def request() -> list[Any]:
        async with async_sessionmaker(library.engine).begin() as library.connection:
            return [asyncio.create_task(call_after(gate, library))]

    gate = asyncio.Event()
    (task,) = wait(request())
    gate.set()
    with pytest.raises(NotInTransaction):
        wait(task)


@only("sqlalchemy_async_session")
def test_closing_a_session_refuses_its_branches_but_not_later_tasks(library: Client, owner: Any) -> None:
    async def main() -> None:
        async with library.connection:
            await call(library)
            branch = asyncio.create_task(call_after(gate := asyncio.Event(), library))
        gate.set()
        with pytest.raises(NotInTransaction):
            await branch
        await asyncio.create_task(call_after(gate, library, 2))
        await library.connection.commit()

    wait(main())
    assert stored(owner) == [2]


def test_a_call_that_failed_in_a_task_fails_the_commit_unless_its_error_was_read(library: Client, owner: Any) -> None:
    async def request(*, reads_error: bool) -> None:
        async with begin(library):
            await call(library)
            task = asyncio.create_task(library.outbox.enqueue(library.connection, "orders", "t", object()))
            await asyncio.wait([task])
            if reads_error:
                assert isinstance(task.exception(), MessageRefused)

    with pytest.raises(NotCommitted, match="not awaited"):
        wait(request(reads_error=False))
    wait(request(reads_error=True))
    assert stored(owner) == [1]


@pytest.mark.parametrize(("pool_class", "box"), [(psycopg_pool.ConnectionPool, outbox), (psycopg_pool.AsyncConnectionPool, AsyncOutbox())])
def test_a_worker_from_a_failed_block_may_take_its_connection_from_the_pool(pool_class: Any, box: Any, owner_url: str, owner: Any) -> None:
    async def worker(pool: Any) -> None:
        async with inside(pool.connection()) as connection, inside(box.transaction(connection)):
            await resolved(box.enqueue(connection, "orders", "t", 1))

    async def main() -> None:
        async with inside(pool_class(owner_url, min_size=1, max_size=1, open=False)) as pool:
            with suppress(Undo):
                async with inside(pool.connection()) as connection, inside(box.transaction(connection)):
                    task = asyncio.create_task(worker(pool))
                    raise Undo
            await task

    wait(main())
    assert stored(owner) == [1]


def test_a_long_task_forgets_sessions_that_were_never_closed() -> None:
    async def main() -> None:
        AsyncOutbox()
        stacks = [weakref.ref(stack_of(Session().begin().session)) for _ in range(100)]
        gc.collect()
        Session().begin()
        assert sum(stack() is not None for stack in stacks) < 50

    wait(main())


@only("psycopg_async")
def test_a_call_that_queues_behind_the_drivers_rollback_does_not_commit_alone(library: Client, owner: Any) -> None:
    async def main() -> None:
        block = library.connection.transaction(force_rollback=True)
        await block.__aenter__()
        async with library.connection.lock:  # As if a statement were running.
            both = asyncio.gather(block.__aexit__(None, None, None), call(library))
            await asyncio.sleep(0)
        await both

    with pytest.raises(NotInTransaction):
        wait(main())
    assert stored(owner) == []


@only("psycopg_async")
def test_a_statement_that_fails_between_the_last_check_and_the_commit_is_noticed(library: Client, owner: Any) -> None:
    async def overtake() -> None:
        while not library.connection.lock.locked():
            await asyncio.sleep(0)
        with suppress(psycopg.DataError):
            await library.connection.execute("SELECT 1 / 0")

    async def main() -> None:
        with pytest.raises(NotCommitted):
            async with begin(library):
                await call(library)
                task = asyncio.create_task(overtake())
        await task

    wait(main())
    assert stored(owner) == []


@only("asyncpg")
def test_a_block_that_cannot_roll_back_disconnects_and_keeps_the_applications_error(library: Client) -> None:
    async def main() -> None:
        with pytest.raises(Undo):
            async with begin(library):
                task = asyncio.create_task(library.connection.execute("SELECT pg_sleep(30)"))
                raise Undo
        await asyncio.gather(task, return_exceptions=True)

    wait(main())
    assert library.connection.is_closed()


@only("psycopg", "psycopg_async", "psycopg2", "asyncpg")
def test_a_block_notices_a_rollback_inside_it_and_allows_set_transaction(library: Client, owner: Any) -> None:
    with pytest.raises(NotCommitted, match="ended its transaction"), library.transaction():
        library.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
        wait(call(library))
        library.execute("ROLLBACK; BEGIN")
        with pytest.raises(NotInTransaction):
            wait(call(library))
    assert stored(owner) == []


@only("psycopg", "psycopg_async")
@pytest.mark.parametrize("earlier", ["SELECT 1", "SELECT FROM outbox.message FOR UPDATE", "CREATE TEMPORARY TABLE change ()"])
def test_a_block_refuses_a_transaction_that_psycopg_began_and_leaves_it_open(library: Client, owner: Any, earlier: str) -> None:
    wait(library.connection.set_autocommit(False))
    library.execute(earlier)
    with pytest.raises(SetupError, match=r"autocommit=True.*commit\(\) before"), library.transaction():
        pytest.fail("the block was entered")
    wait(call(library, 1))
    wait(library.connection.rollback())
    with library.transaction():
        library.execute(earlier)
        with library.savepoint():
            wait(call(library, 2))
    assert stored(owner) == [2]


@only("psycopg", "psycopg_async")
def test_a_block_in_a_transaction_that_the_application_began_is_a_savepoint(library: Client, owner: Any) -> None:
    library.execute("BEGIN")
    with library.transaction():
        wait(call(library))
    library.execute("ROLLBACK")

    wait(library.connection.set_autocommit(False))
    with entered(library.connection.transaction(force_rollback=True)):
        library.execute("SELECT 1")
        with library.transaction():
            wait(call(library))
    wait(library.connection.tpc_begin("one"))
    with library.transaction():
        wait(call(library))
    wait(library.connection.tpc_rollback())
    assert stored(owner) == []


@pytest.mark.parametrize("end", ["commit", "rollback"])
def test_psycopg2_may_end_the_transaction_only_with_a_commit_after_the_last_call(end: str, owner_url: str, owner: Any) -> None:
    with closing(psycopg2.connect(owner_url)) as connection:
        with pytest.raises(NotInTransaction), outbox.transaction(connection):
            connection.cursor().execute("SELECT 1")
            getattr(connection, end)()
            outbox.enqueue(connection, "orders", "t", 1)
        with outbox.transaction(connection):
            outbox.enqueue(connection, "orders", "t", 2)
            connection.commit()
    assert stored(owner) == [2]


def test_a_block_on_a_closed_connection_does_not_end_normally(owner_url: str) -> None:
    with pytest.raises(psycopg.OperationalError), outbox.transaction(connection := psycopg.connect(owner_url)):
        connection.close()


def test_another_thread_may_enqueue_in_a_block_but_not_open_its_own(owner: Any) -> None:
    with ThreadPoolExecutor() as threads, outbox.transaction(owner):
        threads.submit(outbox.enqueue, owner, "orders", "t", 1).result()
        with pytest.raises(NotInTransaction, match="its own connection"):
            threads.submit(outbox.transaction(owner).__enter__).result()
    assert stored(owner) == [1]


def test_a_framework_may_enter_use_and_leave_a_block_in_different_threads(owner: Any) -> None:
    @contextmanager
    def dependency() -> Generator[None]:
        with outbox.transaction(owner):
            yield

    with ThreadPoolExecutor(1) as thread:
        for error in (Undo(), None):
            thread.submit((block := dependency()).__enter__).result()
            with outbox.transaction(owner):
                outbox.enqueue(owner, "orders", "t", 1)
            with suppress(Undo):
                block.__exit__(Undo if error else None, error, None)
    assert stored(owner) == [1]


def test_a_mock_of_the_async_outbox_can_be_awaited() -> None:
    for double in (mock.create_autospec(AsyncOutbox, instance=True), mock.AsyncMock(spec=AsyncOutbox)):
        wait(double.enqueue(None, "orders", "t", {}))
        double.enqueue.assert_awaited_once()
