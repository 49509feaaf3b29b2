"""Runs calls and blocks on the bare drivers. The logic is async, and a sync driver's methods just never suspend."""

from collections.abc import AsyncGenerator, Callable, Generator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager
from typing import Any

from .._calls import Call, checked_text
from .._coroutines import resolved, run_now, uninterrupted
from .._errors import NotInTransaction
from .._scopes import ENDED, current_caller, stack_of
from .._statements import statement
from .._wake import Waker
from .base import Adapter, AsyncAdapter, SyncAdapter
from .block import Block, innermost_block, is_opened_by_framework, wake_after


class Driver(Adapter):
    def __init__(self, connection: Any) -> None:
        self.connection = connection
        self.stack = stack_of(connection)

    def how_to_begin(self) -> str:
        return "put both the change and this call in one outbox.transaction(connection)"

    def new_block(self) -> Block:
        """A block for `outbox.transaction()`."""
        return Block(self, is_exclusive=not is_opened_by_framework())

    def own_block(self, block: Block, options: dict[str, Any]) -> Any:
        """Returns the driver's transaction or savepoint as a context manager, and sets `block.commits`."""
        raise NotImplementedError

    def locked(self) -> AbstractAsyncContextManager[Any]:
        """Keeps a block from beginning or ending between a call's check and its statement."""
        return self.stack.task_lock

    async def disconnect(self) -> None:
        await resolved(self.connection.close())

    async def settle(self) -> None:
        """Waits for statements that the application has sent ahead, and raises their errors."""

    async def fetch(self, sql: str, values: list[Any]) -> object:
        """Runs the statement, and returns its only value."""
        raise NotImplementedError

    async def execute(self, sql: str) -> None:
        """Runs statements without parameters or result, and doesn't prepare them."""
        raise NotImplementedError

    def is_closed(self) -> bool:
        return bool(self.connection.closed)

    async def query(self, name: str, arguments: dict[str, Any], pattern: str) -> str:
        """Runs one of the package's statements, whose only value must match the pattern."""
        return checked_text(await self.fetch(*statement(name, arguments, "", self.style)), pattern)

    def may_commit_alone(self) -> bool:
        """Whether a statement can queue behind another caller's ROLLBACK, and then commit by itself."""
        return bool(self.connection.autocommit)

    async def run_checked[T](self, call: Call[T], schema: str, waker: Waker | None, check: Callable[[], None]) -> T:
        arguments = call.make_arguments()
        async with self.locked():
            await self.settle()
            if not call.needs_transaction:
                with self.translating_errors(call, schema):
                    return call.result(await self.fetch(*statement(call.name, arguments, schema, self.style)))
            check()
            self.require_transaction(call)
            block = innermost_block(self.stack)
            result = await self._run_guarded(call, arguments, schema, block)
            if waker and call.needs_wake(result):
                wake_after(block, waker)
            return result

    async def _run_guarded[T](self, call: Call[T], arguments: dict[str, Any], schema: str, block: Block | None) -> T:
        """Lets Postgres confirm the transaction in the call's own statement."""
        expected = None
        if block:
            if block.has_ended_before_first_call():
                raise NotInTransaction(ENDED)
            expected = block.outermost().transaction_id
        elif self.may_commit_alone():
            expected = await self.query("transaction_id", {}, r"\d+")
        arguments = arguments | {"transaction_id": expected}
        with self.translating_errors(call, schema):
            value = await self.fetch(*statement(call.name, arguments, schema, self.style, is_guarded=True))
        if value == "ended":
            raise NotInTransaction(ENDED)
        transaction_id, _, text = checked_text(value, r"\d+:.*").partition(":")
        if block:
            block.outermost().transaction_id = transaction_id
        return call.result(text)


class SyncDriver(Driver, SyncAdapter):
    def run[T](self, call: Call[T], schema: str, waker: Waker | None = None) -> T:
        return run_now(self.run_checked(call, schema, waker, lambda: self.stack.check(current_caller(), has_transaction=self.has_begun())))

    @contextmanager
    def transaction(self, **options: Any) -> Generator[None]:
        block = self.new_block()
        try:
            run_now(block.begin(options))
            with block.remembered():
                yield
        except BaseException as error:
            if not run_now(block.end(error)):
                raise
        else:
            run_now(block.end(None))

    @asynccontextmanager
    async def locked(self) -> AsyncGenerator[None]:
        with self.stack.thread_lock:
            yield


class AsyncDriver(Driver, AsyncAdapter):
    @asynccontextmanager
    async def transaction(self, **options: Any) -> AsyncGenerator[None]:
        block = self.new_block()
        try:
            await uninterrupted(block.begin(options))
            with block.remembered():
                yield
        except BaseException as error:
            if not await uninterrupted(block.end(error)):
                raise
        else:
            await uninterrupted(block.end(None))
