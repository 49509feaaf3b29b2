"""What the package knows of SQLAlchemy's transactions. `sqlalchemy_events` keeps it up to date.

A session has a transaction of its own, and so has each connection that it uses.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from contextvars import ContextVar
from typing import cast
from weakref import WeakKeyDictionary, WeakSet, ref

from sqlalchemy import Connection, Engine
from sqlalchemy.orm import Session

from .._scopes import Outcome, Scope, current_caller, stack_of
from .._wake import Waker

Owner = Session | Connection

# What a statement does. The first match counts, and anything else is "other".
_KINDS = {
    "change": r"(INSERT|UPDATE|DELETE|MERGE)\b",
    "lock": r".*\sFOR (NO KEY |KEY )?(UPDATE|SHARE)\b",
    "function": r"SELECT\s+(\*\s+FROM\s+)?(?!set_config|pg_)[\w.\"]+\((?!.*\sFROM\s)",
    "read": r"(SELECT|SHOW|SET|SAVEPOINT|RELEASE|ROLLBACK|WITH(?!.*\b(INSERT|UPDATE|DELETE|MERGE)\b))\b",
}
_KIND = re.compile("|".join(f"(?P<{kind}>{pattern})" for kind, pattern in _KINDS.items()), re.IGNORECASE | re.DOTALL)
_PREAMBLE = re.compile(r"\A(\s|\(|--[^\n]*|/\*.*?\*/)+", re.DOTALL)  # Comments, and the parentheses of a UNION


class Level(Scope):
    """A transaction or a savepoint, with the work that depends on it."""

    def __init__(self, *, is_exclusive: bool) -> None:
        super().__init__(is_exclusive=is_exclusive)
        self.wakers: set[Waker] = set()
        # Each inserts a Celery task. They run before the connection's next statement or commit.
        self.writes: list[Callable[[Connection], None]] = []
        # Each sends a Celery task directly, or logs what became of it. They run when the whole transaction has ended.
        self.at_end: dict[object, Callable[[Outcome], None]] = {}
        self.connections: WeakSet[Connection] = WeakSet()  # A session takes one for each bind, at its first statement there.
        self.connection: Callable[[], Connection | None] = lambda: None  # Among those, the one to `bind_of(session)`


class Transaction(Level):
    def __init__(self, owner: Owner, *, is_explicit: bool) -> None:
        super().__init__(is_exclusive=is_explicit)
        before, latest[owner] = latest.get(owner), self
        self.owner = ref(owner)
        self.last_user = self.opener
        self.of_session: Transaction | None = None  # Set if a session has taken this connection.
        self.bind_of_tasks: Engine | Connection | None = None  # Set once a Celery task joins a session's transaction.
        self.kinds: set[str] = set()  # Of its statements
        self.is_aborted = False  # Postgres has refused its last statement, and would answer COMMIT with a rollback.
        self.is_in_doubt = False  # The connection was lost during its COMMIT.
        self.commits_in_parts = False  # A session has begun to commit several connections, one after the other.
        self.if_commit_fails: list[Callable[[], None]] = []  # A connection's transaction ends before the real COMMIT.
        self.follows_commit: bool = not is_explicit and before is not None and before.state == "kept" and before.has_changes()
        self.ids_after_commit: set[tuple[str, int]] = set()  # For the test helpers: each message's schema and id

    def owner_if_open(self) -> Owner | None:
        owner = self.owner()
        return owner if owner is not None and self.state == "open" and owner.in_transaction() else None

    def has_changes(self) -> bool:
        """Includes those that a session has yet to flush."""
        session = None if "change" in self.kinds else self.owner_if_open()
        if isinstance(session, Session) and (session.new or session.deleted or any(map(session.is_modified, session.dirty))):
            self.kinds.add("change")
        return not self.kinds.isdisjoint(("change", "other"))

    def may_have_changes(self) -> bool:
        return self.has_changes() or "function" in self.kinds

    def note_use(self, *kinds: str) -> None:
        if self.of_session and self.of_session.state == "open":
            self.of_session.note_use(*kinds)
        self.kinds.update(kinds)
        self.last_user = ref(current_caller())
        if self not in (used := _used.get()):
            _used.set((*(it for it in used if it.owner_if_open() is not None), self))


latest: WeakKeyDictionary[Owner, Transaction] = WeakKeyDictionary()
_used: ContextVar[tuple[Transaction, ...]] = ContextVar("outbox_client.transactions", default=())
of_inboxes: WeakSet[Connection] = WeakSet()  # An inbox will commit their transactions.


def used_by_caller() -> tuple[Transaction, ...]:
    """The transactions that this thread or asyncio task has used, or was started in. Some may have ended."""
    return _used.get()


def without_preamble(statement: str) -> str:
    return _PREAMBLE.sub("", statement)


def kind_of(statement: str) -> str:
    found = _KIND.match(without_preamble(statement))
    return str(found.lastgroup) if found else "other"


def top_of(owner: Owner) -> Level | None:
    return cast(Level | None, stack_of(owner).top)


def level_of(owner: Owner) -> Level:
    """The innermost level of an open transaction, even if that began before the package listened."""
    if top_of(owner) is None:
        stack_of(owner).push(Transaction(owner, is_explicit=False))
    return cast(Level, top_of(owner))


def connection_of(owner: Owner) -> Connection | None:
    """None for a session that has not connected in its innermost transaction or savepoint."""
    return owner if isinstance(owner, Connection) else level_of(owner).connection()
