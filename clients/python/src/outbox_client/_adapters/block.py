"""An `outbox.transaction()` block. It wraps the driver's own block, confirms the commit, and then wakes the relay."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable, Generator
from contextlib import AsyncExitStack, contextmanager, suppress
from functools import cache
from typing import TYPE_CHECKING, Any, cast

from .._errors import NotCommitted, NotInTransaction, is_aborted
from .._frames import callers
from .._scopes import SHARED, Scope, Stack, current_caller
from .._wake import Waker, log

if TYPE_CHECKING:
    from .driver import Driver

ABORTED = "Postgres rolled this block back, because a statement in it failed; to go on after an error, put that statement in a nested block"
_ENDED_INSIDE = "code in this block ended its transaction; leave the commit and the rollback to the block"
_OUT_OF_ORDER = "a block ended while another task or thread had a nested block open, so both were rolled back"


class Block(Scope):
    def __init__(self, driver: Driver, *, is_exclusive: bool) -> None:
        super().__init__(is_exclusive=is_exclusive)
        self.commits = False  # A savepoint doesn't.
        self.is_dry_run = False
        self.seems_open: Callable[[], bool] = driver.has_begun
        # The first call reads it, because a query right after BEGIN would rule out SET TRANSACTION.
        self.transaction_id: str | None = None
        self.wakers: set[Waker] = set()
        self._driver = driver
        self._stack = driver.stack
        self._own_block = AsyncExitStack()  # It takes a sync or an async block.
        self._has_begun = False

    def outermost(self) -> Block:
        """It follows the transaction for all nested blocks."""
        return cast(Block, self.root())

    def has_ended_before_first_call(self) -> bool:
        return self.outermost().transaction_id is None and not self.outermost().seems_open()

    async def begin(self, options: dict[str, Any]) -> None:
        caller = self.opener()
        assert caller
        async with self._driver.locked():
            self._stack.check(caller, has_transaction=True)
            if (outer := self._stack.top) and outer.is_held_against(caller) and self._stack.inherited(caller) is not outer:
                raise NotInTransaction(SHARED)
            await self._driver.settle()
            own_block, was_idle = self._driver.own_block(self, options), not self._driver.has_begun()
            try:
                if hasattr(own_block, "__aenter__"):
                    await self._own_block.enter_async_context(own_block)
                else:
                    self._own_block.enter_context(own_block)
            except BaseException as error:
                # After an interruption or the client's timeout, BEGIN may still arrive.
                is_unknown = not isinstance(error, Exception) or isinstance(error, TimeoutError | asyncio.TimeoutError)
                if is_unknown or (was_idle and self._driver.has_begun()):
                    await self._disconnect()
                raise
            self._has_begun = True
            self._stack.push(self)

    @contextmanager
    def remembered(self) -> Generator[None]:
        before = self._stack.remembered()
        self._stack.remember(self)
        try:
            yield
        finally:
            if self._stack.remembered() is self:
                self._stack.remember(before)
            self.was_ended_for_opener = current_caller() is not self.opener()

    async def end(self, error: BaseException | None) -> bool:
        """Commits, or rolls back if there is an error. Returns True if the driver swallows that error."""
        try:
            if self._is_open():
                async with self._driver.locked():
                    if self._is_open():
                        return await self._end(error)
        finally:
            if self._is_open():  # It was interrupted.
                while self._is_open():
                    self._stack.pop(is_kept=False)
                await self._disconnect()
        if error is None:
            raise NotCommitted(_OUT_OF_ORDER)
        return False

    def _is_open(self) -> bool:
        return self._has_begun and self.state == "open"

    async def _end(self, error: BaseException | None) -> bool:
        while (inner := innermost_block(self._stack)) and inner is not self:
            self.failure = _OUT_OF_ORDER
            await inner._leave(NotCommitted(_OUT_OF_ORDER))
        if error is None and not self.is_dry_run:
            try:
                await self._confirm()
            except BaseException as failure:
                await self._leave(failure)
                if is_aborted(failure):
                    raise NotCommitted(ABORTED) from None
                raise
        return await self._leave(error)

    async def _confirm(self) -> None:
        """Postgres answers the COMMIT of an aborted transaction with a rollback, and no driver reports that."""
        await self._driver.settle()
        arguments = {"transaction_id": self.outermost().transaction_id}
        if self.has_ended_before_first_call() or await self._driver.query("is_intact", arguments, "true|false") != "true":
            raise NotCommitted(_ENDED_INSIDE)
        self.check_complete()

    async def _leave(self, error: BaseException | None) -> bool:
        exit_arguments: Any = (None, None, None) if error is None else (type(error), error, error.__traceback__)
        try:
            is_swallowed = bool(await self._own_block.__aexit__(*exit_arguments))
        except Exception as failure:
            self._stack.pop(is_kept=False)
            if self.parent:
                self.parent.failure = "a nested block could not be ended, so this block was rolled back"
            elif self.commits and (error is not None or self._driver.has_begun()):
                await self._disconnect()
            # The application's own error goes first, unless it would hide a savepoint that can still be committed.
            if error is None or not (self.parent or self.commits):
                raise
            log.warning("could not roll back: %s", type(failure).__name__)
            return False
        self._stack.pop(is_kept=error is None and not self.is_dry_run)
        for waker in self.wakers if self.state == "kept" else ():
            if self.commits:
                waker.wake()
            else:
                wake_after(innermost_block(self._stack), waker)
        return is_swallowed

    async def _disconnect(self) -> None:
        """The last way to roll back. Otherwise the connection's next user could commit this block's work."""
        with suppress(Exception):
            await self._driver.disconnect()


def innermost_block(stack: Stack) -> Block | None:
    return cast(Block | None, stack.top)  # A driver's connection has no other scopes.


def is_opened_by_framework() -> bool:
    """Recognises a block in a FastAPI dependency or a pytest fixture. It is meant for code that may run in another thread."""
    for module, function, frame in callers():
        package = module.partition(".")[0]
        is_wrapper = frame.f_code.co_flags & inspect.CO_GENERATOR or function == "__enter__"
        if package in ("anyio", "asgiref", "concurrent", "_pytest"):
            return True
        if package not in ("outbox_client", "contextlib") and not is_wrapper:
            return False
        if package == "contextlib" and function == "inner":  # The block decorates a function.
            return False
    return False


def wake_after(block: Block | None, waker: Waker) -> None:
    if block:
        block.wakers.add(waker)
    else:
        _warn_once()


@cache
def _warn_once() -> None:
    log.warning(
        "this transaction was not opened by outbox.transaction(), so its commit won't wake the relay; "
        "ignore this if you call outbox.wake() after the commit"
    )
