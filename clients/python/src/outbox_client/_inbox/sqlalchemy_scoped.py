"""Makes a scoped session, such as Flask's `db.session`, return the handler's session in every scope that the handler enters."""

import threading
from collections.abc import Callable, Generator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from .sqlalchemy_session import HandlerSession


@dataclass
class _Loan:
    """A handler's session, as the scoped session returns it."""

    given: Any
    session: HandlerSession  # An async session wraps it.
    home: object  # The handler's own scope
    inner_scopes: set[object] = field(default_factory=set)  # Those that have taken the session
    has_ended: bool = False


class HandlerRegistry:
    """Stands in for a scoped session's registry. Outside a handler, it passes everything on to that."""

    def __init__(self, own: Any) -> None:
        self._own = own
        self._inherited: ContextVar[_Loan | None] = ContextVar("outbox_client.scoped_session", default=None)
        self._by_home: dict[object, _Loan] = {}  # A thread inherits no context, but it may be in the handler's scope.

    @classmethod
    def of(cls, given: Any) -> "HandlerRegistry":
        scoped = getattr(given.remove, "__self__", given)  # It may be behind the application's proxy.
        registry = scoped.registry if isinstance(scoped.registry, cls) else cls(scoped.registry)
        scoped.registry = registry
        return registry

    @contextmanager
    def lending(self, given: Any, session: HandlerSession) -> Generator[None]:
        """A task that outlives the block gets a session of its own, unless its work so far was rolled back."""
        loan = _Loan(given, session, self._scope())
        token = self._inherited.set(loan)
        self._by_home[loan.home] = loan
        try:
            yield
            loan.inner_scopes.clear()
        finally:
            loan.has_ended = True
            self._by_home.pop(loan.home, None)
            self._inherited.reset(token)

    def __call__(self) -> Any:
        loan = self._loan()
        if loan is None:
            return self._own()

        scope = self._scope()
        if scope == loan.home:
            loan.session.enter_scope(None)
        else:
            loan.inner_scopes.add(scope)
            loan.session.enter_scope(scope)
        return loan.given

    def has(self) -> bool:
        return self._loan() is not None or bool(self._own.has())

    def set(self, session: object) -> None:
        self._own.set(session)

    def clear(self) -> None:
        if loan := self._loan():
            loan.inner_scopes.discard(self._scope())
            loan.session.enter_scope(None)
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
        if loan is None:
            return self._by_home.get(self._scope())
        is_open = not (loan.has_ended or loan.session.has_left_inbox())
        return loan if is_open or (loan.inner_scopes and self._scope() in loan.inner_scopes) else None
