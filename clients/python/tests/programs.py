"""Random programs of transactions, and an interpreter that records what each call and block reported."""

import asyncio
import inspect
import itertools
import threading
from collections.abc import AsyncGenerator, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from contextvars import copy_context
from dataclasses import dataclass, field
from random import Random
from typing import Any

import sqlalchemy

from outbox_client import Message

from .clients import Client, DjangoClient, SqlAlchemyClient, Undo

Step = tuple[str, list["Step"]]

_ids = itertools.count(1)


def kinds_for(client: Client) -> list[str]:
    """Leaves out what docs/libraries/transactions.md lists as undetectable for the library."""
    kinds = ["enqueue"] * 3 + ["enqueue_many", "savepoint", "savepoint", "raise", "swallow"]
    if client.is_async or not isinstance(client, SqlAlchemyClient):
        kinds += ["late", "late", "resume", "resume"]
    if client.is_async:
        kinds += ["forget", "gather", "cancel"]
    if type(client) is Client:
        kinds += ["second_request"] + (["parallel", "parallel", "cancel_soon"] if client.is_async else [])
    return kinds


def random_steps(random: Random, kinds: list[str], depth: int = 0) -> list[Step]:
    chosen = random.choices(kinds if depth < 3 else ["enqueue"], k=random.randint(1, 4 - depth))
    # A branch can outlive its request, and must not start another on a connection that is back in the pool.
    in_branch = [kind for kind in kinds if kind != "second_request"]
    inner = {"savepoint": kinds, "late": in_branch, "parallel": in_branch}
    return [(kind, random_steps(random, inner[kind], depth + 1) if kind in inner else []) for kind in chosen]


@dataclass
class Block:
    """Each block inserts its id into the table `work`."""

    parent: Block | None
    id: int = field(default_factory=lambda: next(_ids))
    reached_its_end: bool = False
    is_resolved: bool = False
    is_cancelled: bool = False
    has_swallowed: bool = False

    def chain(self) -> list[Block]:
        return [*self.parent.chain(), self] if self.parent else [self]


@dataclass
class Enqueue:
    block: Block
    id: int = field(default_factory=lambda: next(_ids))
    is_owed: bool = False  # It returned, or its caller never saw a failure.
    awaited_in: list[Block] = field(default_factory=list)  # A savepoint around the `await` may undo it too.


async def resolved(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result


@asynccontextmanager
async def inside(manager: Any) -> AsyncGenerator[Any]:
    if hasattr(manager, "__aenter__"):
        async with manager as value:
            yield value
    else:
        with manager as value:
            yield value


def run_sync(steps: Coroutine[Any, Any, None]) -> None:
    with suppress(StopIteration):
        steps.send(None)


class Run:
    """Runs requests one after another. A branch is a task, or a thread for a sync library, and may outlive its request."""

    def __init__(self, client: Client, acquire: Callable[[], Any], random: Random) -> None:
        self.blocks: list[Block] = []
        self.calls: list[Enqueue] = []
        self._client, self._acquire, self._random = client, acquire, random
        self._paused: list[Callable[[Block | None], Any]] = []
        self._tasks: list[asyncio.Task[Any]] = []
        self._outside = copy_context()

    async def requests(self, program: list[list[Step]]) -> None:
        for steps in program:
            request = _quietly(self._request(steps))
            await (asyncio.wait([asyncio.create_task(request)]) if self._client.is_async else request)
        while self._paused or self._tasks:
            await (self._resume(None) if self._paused else asyncio.wait([self._tasks.pop()]))
        await _quietly(self._request([]))  # It would commit what a late call has left on the connection.

    async def _request(self, steps: list[Step]) -> None:
        async with inside(self._acquire()) as connection:
            await self._block(connection, None, steps)

    async def _block(self, connection: Any, parent: Block | None, steps: list[Step]) -> None:
        self.blocks.append(block := Block(parent))
        try:
            async with inside(self._begin(connection, parent)):
                await self._execute(connection, f"INSERT INTO work (id) VALUES ({block.id})")
                await self._steps(connection, block, steps)
                block.reached_its_end = True
            block.is_resolved = True
        except asyncio.CancelledError:
            block.is_cancelled = True
            raise

    def _begin(self, connection: Any, parent: Block | None) -> Any:
        if isinstance(self._client, SqlAlchemyClient):
            return connection.begin_nested() if parent else connection.begin()
        return self._client.transaction() if isinstance(self._client, DjangoClient) else self._client.outbox.transaction(connection)

    async def _execute(self, connection: Any, sql: str) -> None:
        target = connection if hasattr(connection, "execute") else connection.cursor()
        await resolved(target.execute(sqlalchemy.text(sql) if isinstance(self._client, SqlAlchemyClient) else sql))

    def _call(self, connection: Any, block: Block, method: str = "enqueue") -> tuple[Enqueue, Any]:
        self.calls.append(call := Enqueue(block))
        arguments = ["orders", "t", call.id] if method == "enqueue" else [[Message("orders", "t", call.id)]]
        if isinstance(self._client, DjangoClient):
            return call, self._client.call(method, *arguments)
        return call, getattr(self._client.outbox, method)(connection, *arguments)

    async def _enqueue(self, connection: Any, block: Block, method: str = "enqueue") -> None:
        call, result = self._call(connection, block, method)
        await resolved(result)
        call.is_owed = True

    async def _steps(self, connection: Any, block: Block, steps: list[Step]) -> None:
        for kind, inner in steps:
            await self._step(connection, block, kind, inner)

    async def _step(self, connection: Any, block: Block, kind: str, inner: list[Step]) -> None:
        root = block.chain()[0]
        match kind:
            case "enqueue" | "enqueue_many":
                await self._enqueue(connection, block, kind)
            case "gather":
                await asyncio.gather(self._enqueue(connection, block), self._enqueue(connection, block), return_exceptions=True)
            case "savepoint" if not root.reached_its_end:  # After a commit, it would be a background task's own transaction.
                await _quietly(self._block(connection, block, inner))
            case "raise":
                raise Undo
            case "swallow":
                root.has_swallowed = True
                await _quietly(self._execute(connection, "SELECT 1 / 0"))
            case "forget":
                call, coroutine = self._call(connection, block)
                call.is_owed = not root.reached_its_end
                self._paused.append(lambda where: _await_late(call, coroutine, where))
            case "late":
                # An ORM can't keep a late branch's own statements and savepoints out of the next transaction.
                steps = inner if type(self._client) is Client else [("enqueue", [])]
                branch = self._branch(self._steps(connection, block, steps))
                self._paused.append(lambda _: branch())
            case "resume" if self._paused:
                await self._resume(block)
            case "parallel":
                self._tasks.append(asyncio.create_task(_quietly(self._steps(connection, block, inner))))
            case "second_request":
                await resolved(self._outside.copy().run(self._branch, self._block(connection, None, [("enqueue", [])]))())
            case "cancel":
                raise asyncio.CancelledError
            case "cancel_soon":
                self._tasks.append(asyncio.create_task(_cancel(asyncio.current_task(), self._random.randrange(30))))

    async def _resume(self, where: Block | None) -> None:
        await resolved(self._paused.pop(self._random.randrange(len(self._paused)))(where))

    def _branch(self, steps: Coroutine[Any, Any, None]) -> Callable[[], Any]:
        """Returns a function that runs the branch to its end, in the context of this moment."""
        context = copy_context()

        def run() -> Any:
            if self._client.is_async:
                self._tasks.append(task := context.run(asyncio.create_task, _quietly(steps)))
                return asyncio.wait([task])
            thread = threading.Thread(target=context.run, args=[run_sync, _quietly(steps)])
            thread.start()
            return thread.join()

        return run


async def _quietly(steps: Coroutine[Any, Any, None]) -> None:
    with suppress(Exception):
        await steps


async def _await_late(call: Enqueue, coroutine: Any, where: Block | None) -> None:
    if not call.block.chain()[0].is_resolved:
        call.is_owed = False  # It is awaited in time after all, so its caller sees any failure.
    with suppress(Exception):
        await coroutine
        call.is_owed = True
        if where and where.chain()[0] is call.block.chain()[0]:
            call.awaited_in = where.chain()


async def _cancel(task: Any, turns: int) -> None:
    for _ in range(turns):
        await asyncio.sleep(0)
    task.cancel()
