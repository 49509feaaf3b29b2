"""Makes a scoped session, such as Flask's `db.session`, stay in the inbox's transaction in every scope that a handler enters."""

import threading
from collections.abc import Callable, Generator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from .sqlalchemy_inner import InnerSessions


@dataclass
class _Loan:
    """What the scoped session returns during one handler."""

    given: Any
    home: object  # The handler's own scope, which has `given`
    inner: InnerSessions
    by_scope: dict[object, Any] = field(default_factory=dict)  # The sessions of the other scopes
    thread: int = field(default_factory=threading.get_ident)
    has_ended: bool = False


class HandlerRegistry:
    """Stands in for a scoped session's registry. Outside a handler, it passes everything on to that."""

    def __init__(self, own: Any) -> None:
        self._own = own
        self._inherited: ContextVar[_Loan | None] = ContextVar("outbox_client.scoped_session", default=None)
        self._by_home: dict[object, _Loan] = {}  # Another thread takes part only if it is in the handler's scope.

    @classmethod
    def of(cls, given: Any) -> HandlerRegistry:
        scoped = getattr(given.remove, "__self__", given)  # It may be behind the application's proxy.
        registry = scoped.registry if isinstance(scoped.registry, cls) else cls(scoped.registry)
        scoped.registry = registry
        return registry

    @contextmanager
    def lending(self, given: Any, inner: InnerSessions) -> Generator[None]:
        """A task that first needs a session after the block gets an ordinary one."""
        loan = _Loan(given, self._scope(), inner)
        token = self._inherited.set(loan)
        self._by_home[loan.home] = loan
        try:
            yield
        finally:
            loan.has_ended = True
            self._by_home.pop(loan.home, None)
            self._inherited.reset(token)

    def __call__(self) -> Any:
        loan = self._loan()
        if loan is None:
            return self._own()
        if not self.has():
            self.set(self._own.createfunc())
        return loan.by_scope.get(self._scope(), loan.given)

    def has(self) -> bool:
        if loan := self._loan():
            return self._scope() == loan.home or self._scope() in loan.by_scope
        return bool(self._own.has())

    def set(self, session: object) -> None:
        if loan := self._loan():
            loan.inner.add(session)
            loan.by_scope[self._scope()] = session
        else:
            self._own.set(session)

    def clear(self) -> None:
        if loan := self._loan():
            loan.inner.removed(loan.by_scope.pop(self._scope(), None))
        else:
            self._own.clear()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._own, name)

    def __setattr__(self, name: str, value: object) -> None:
        """Test suites replace `scopefunc`."""
        if name.startswith("_"):
            super().__setattr__(name, value)
        else:
            setattr(self._own, name, value)

    def _scope(self) -> object:
        scope_function: Callable[[], object] = getattr(self._own, "scopefunc", threading.current_thread)
        return scope_function()

    def _loan(self) -> _Loan | None:
        loan = self._inherited.get()
        if loan is None or loan.thread != threading.get_ident():
            return self._by_home.get(self._scope())
        is_open = not (loan.has_ended or loan.inner.has_ended)
        return loan if is_open or self._scope() in loan.by_scope else None
