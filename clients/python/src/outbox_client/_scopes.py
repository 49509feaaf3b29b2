"""Decides which transaction a caller means. A scope is a transaction or a savepoint.

A connection outlives its transactions, so it can't answer that. A context variable can: a task inherits the scope in which it was
started, and still has it after the scope has ended.
"""

import asyncio
import inspect
import threading
from collections.abc import Callable, Coroutine, Mapping
from contextvars import Context, ContextVar
from functools import cached_property
from typing import Any, Literal
from weakref import WeakKeyDictionary, WeakValueDictionary, ref

from ._errors import NotCommitted, NotInTransaction

Caller = asyncio.Task[Any] | threading.Thread

ENDED = "the transaction or savepoint of this call has ended; finish every call and task before it commits or rolls back"
SHARED = "another task or thread has a transaction open on this connection; give each its own connection"
_OVERLAP = "another task or thread has a savepoint open on this connection; don't run savepoints in parallel with other work"
_MOST_REMEMBERED = 32

_inherited: ContextVar[Mapping[Stack, Scope]] = ContextVar("outbox_client.scopes")


def current_caller() -> Caller:
    try:
        return asyncio.current_task() or threading.current_thread()
    except RuntimeError:  # No event loop is running.
        return threading.current_thread()


def _context_of(caller: Caller | None) -> Context | None:
    """Returns the context of a task that is waiting."""
    if not isinstance(caller, asyncio.Task) or caller.done():
        return None
    return caller.get_context()


def _has_unread_error(caller: Caller) -> bool:
    """asyncio keeps this flag for its "exception was never retrieved", and has no public way to read it."""
    return getattr(caller, "_log_traceback", False)


def has_raised(caller: Caller) -> bool:
    """Whether it is a task that failed or was cancelled. An unread error stays unread, so that asyncio still logs it."""
    if not isinstance(caller, asyncio.Task) or not caller.done():
        return False
    return caller.cancelled() or _has_unread_error(caller) or caller.exception() is not None


class Scope:
    def __init__(self, *, is_exclusive: bool) -> None:
        """An exclusive scope is only for the caller that opens it, and for the tasks that are started in it."""
        self.is_exclusive = is_exclusive
        self.opener = ref(current_caller())
        self.parent: Scope | None = None
        self.state: Literal["open", "kept", "undone"] = "open"
        # Another task or thread ended it for the opener, and could not remove it from the opener's context.
        self.was_ended_for_opener = False
        self.calls: dict[Coroutine[Any, Any, Any], Scope] = {}  # A transaction's unfinished calls, each with its scope.
        self.failed_tasks: list[tuple[Caller, Scope]] = []  # The tasks in which a transaction's calls raised.
        self.failure: str | None = None

    def root(self) -> Scope:
        return self.parent.root() if self.parent else self

    def merged(self) -> Scope:
        """A released savepoint has become part of the scope around it."""
        return self.parent.merged() if self.parent and self.state == "kept" else self

    def is_held_against(self, caller: Caller) -> bool:
        """Whether the scope belongs to another caller, which is still running."""
        return self.is_exclusive and self.opener() is not caller and self.is_opener_running()

    def is_opener_running(self) -> bool:
        opener = self.opener()
        return opener is not None and (isinstance(opener, threading.Thread) or not opener.done())

    def check_complete(self) -> None:
        """Raises if a commit now would keep the data without one of its messages."""
        if self.failure:
            raise NotCommitted(self.failure)
        calls = [call for call, scope in self.calls.items() if scope.merged() is self]
        if any(inspect.getcoroutinestate(call) != inspect.CORO_CLOSED for call in calls):
            raise NotCommitted("a call of the outbox was not awaited before the end of its transaction")
        if any(scope.merged() is self and _has_unread_error(task) for task, scope in self.failed_tasks):
            raise NotCommitted("a call of the outbox failed in a task that was not awaited")


class Stack:
    """The open scopes of one connection or session."""

    def __init__(self, connection: Callable[[], object]) -> None:
        self.top: Scope | None = None
        self.thread_lock = threading.RLock()
        self._connection = connection  # Returns None once the connection is freed.

    @cached_property
    def task_lock(self) -> asyncio.Lock:
        return asyncio.Lock()

    def push(self, scope: Scope) -> None:
        scope.parent, self.top = self.top, scope

    def pop(self, *, is_kept: bool) -> None:
        assert self.top
        self.top.state = "kept" if is_kept else "undone"
        self.top.failed_tasks.clear()  # asyncio logs a task's error when it frees the task.
        self.top = self.top.parent

    def remembered(self) -> Scope | None:
        return _inherited.get({}).get(self)

    def remember(self, scope: Scope | None) -> None:
        """Sets the scope of the current task or thread, and of the tasks that it starts from now on."""
        scopes = {stack: it for stack, it in _inherited.get({}).items() if stack is not self}
        if len(scopes) > _MOST_REMEMBERED:
            scopes = {stack: it for stack, it in scopes.items() if it.state == "open" and stack._connection() is not None}
        _inherited.set(scopes | {self: scope} if scope else scopes)

    def forget_in_opener(self, scope: Scope) -> bool:
        """Removes a scope from its waiting opener, and returns whether that worked. Tasks that were started in the scope keep it."""
        context = _context_of(scope.opener())
        if context is None:
            return False
        try:
            context.run(self.remember, None)
        except RuntimeError:  # The context is in use.
            return False
        return True

    def inherited(self, caller: Caller) -> Scope | None:
        """Returns the scope that the caller opened or was started in. It may have ended."""
        scope = self.remembered()
        while scope:
            scope = scope.merged()
            is_left_over = scope.was_ended_for_opener and (scope.parent or not scope.is_exclusive or scope.opener() is caller)
            if not is_left_over:
                break
            scope = scope.parent
        return scope

    def is_abandoned(self, caller: Caller) -> bool:
        """Whether the caller is a branch of work that was rolled back."""
        scope = self.inherited(caller)
        return scope is not None and scope.state == "undone" and not scope.was_ended_for_opener

    def meant_by(self, caller: Caller, *, has_transaction: bool) -> Scope | None:
        """Returns the caller's open scope, or None for a transaction that the package doesn't follow."""
        scope, top = self.inherited(caller), self.top
        if scope and scope.state == "open":
            return scope
        if scope:
            # A background task may go on after a commit, but only in a transaction of its own.
            is_taken = top is not None and top.root().opener() is not caller and top.root().is_opener_running()
            if self.is_abandoned(caller) or is_taken or not has_transaction:
                raise NotInTransaction(ENDED)
        # A thread inherits no context, so it may well be working for the scope's opener.
        elif top and top.is_held_against(caller) and not isinstance(caller, threading.Thread):
            raise NotInTransaction(SHARED)
        return top

    def check(self, caller: Caller, *, has_transaction: bool) -> None:
        """Raises unless the connection's next statement will run in the scope that the caller means."""
        scope = self.meant_by(caller, has_transaction=has_transaction)
        if scope and self.top and scope is not self.top and self.top.is_held_against(current_caller()):
            scope.failure = _OVERLAP  # The caller may be a task whose error nobody reads.
            raise NotInTransaction(_OVERLAP)


_stacks: WeakKeyDictionary[object, Stack] = WeakKeyDictionary()
_stacks_by_id: WeakValueDictionary[int, Stack] = WeakValueDictionary()


def stack_of(connection: object) -> Stack:
    try:
        return _stacks.get(connection) or _stacks.setdefault(connection, Stack(ref(connection)))
    except TypeError:  # A connection from asyncpg's pool allows no weak reference.
        return _stacks_by_id.setdefault(id(connection), Stack(lambda: connection))
