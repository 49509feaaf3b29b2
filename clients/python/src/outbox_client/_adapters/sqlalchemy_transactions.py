"""What the package knows of SQLAlchemy's transactions. `sqlalchemy_events` keeps it up to date.

A session has a transaction of its own, and so has each connection that it uses.
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import cast
from weakref import WeakKeyDictionary, WeakSet, finalize, ref

from sqlalchemy import Connection, Engine
from sqlalchemy.orm import Session

from .._errors import NotCommitted
from .._scopes import Scope, Stack, stack_of
from .._wake import Waker

Owner = Session | Connection

KIND_OPTION = "outbox_client_kind"  # An execution option of our calls, because their text doesn't show that they write.
# A "change" is an "attempt" until it has succeeded. If it reports no row, it becomes "other", because a trigger may have written.
SURE_CHANGES = frozenset({"attempt", "change"})
CHANGES = SURE_CHANGES | {"other"}

# What a statement does. The first match counts, and anything else is "other".
_KINDS = {
    "change": r"(INSERT|UPDATE|DELETE|MERGE)\b|WITH\b.*\)\s*(INSERT|UPDATE|DELETE|MERGE)\s",
    "other": r"WITH\b.*\(\s*(INSERT|UPDATE|DELETE|MERGE)\s",
    "lock": r".*\sFOR (NO KEY |KEY )?(UPDATE|SHARE)\b",
    "function": r"SELECT\s+(\*\s+FROM\s+)?(?!set_config|pg_)[\w.\"]+\((?!.*\sFROM\s)",
    "read": r"(SELECT|VALUES|TABLE|SHOW|SET|SAVEPOINT|RELEASE|ROLLBACK|(WITH|EXPLAIN)(?!.*[\s()/](INSERT|UPDATE|DELETE|MERGE)\b))\b",
}
_KIND = re.compile("|".join(f"(?P<{kind}>{pattern})" for kind, pattern in _KINDS.items()), re.IGNORECASE | re.DOTALL)
_PREAMBLE = re.compile(r"\A(\s|\(|--[^\n]*|/\*.*?\*/)+", re.DOTALL)  # Comments, and the parentheses of a UNION


@dataclass
class JoinedTask:
    """A Celery task in a transaction."""

    name: str
    write: Callable[[Connection], bool]  # Returns False, and stores nothing, if the transaction is read-only.
    send_directly: Callable[[], None]
    bind: Engine | Connection | None = None  # Set while it waits for its session to connect there.
    is_stored: bool = False


class Level(Scope):
    """A transaction or a savepoint, with the work that depends on it."""

    def __init__(self, *, is_exclusive: bool) -> None:
        super().__init__(is_exclusive=is_exclusive)
        self.wakers: set[Waker] = set()
        # The engine and the kind of each statement. Besides those of `kind_of`, our own are a "message" or a "task".
        self.work: set[tuple[Engine | None, str]] = set()
        self.waiting_tasks: list[JoinedTask] = []  # They are written before the connection's next statement or commit.
        self.written_tasks: list[JoinedTask] = []
        self.connections: WeakSet[Connection] = WeakSet()  # A session takes one for each bind, at its first statement there.

    def kinds(self) -> set[str]:
        return {kind for _, kind in self.work}

    def note_rollback(self) -> None:
        self.work, self.waiting_tasks, self.written_tasks = set(), [], []


class Transaction(Level):
    def __init__(self, owner: Owner, *, is_explicit: bool) -> None:
        super().__init__(is_exclusive=is_explicit)
        before, latest[owner] = latest.get(owner), self
        self.owner = ref(owner)
        self.of_session: Transaction | None = None  # Set if a session has taken this connection.
        self.follows_commit: bool = not is_explicit and before is not None and before.has_committed_changes()
        self.ids_after_commit: set[tuple[str, int]] = set()  # Each message's schema and id, if it follows a commit
        self.is_closed_normally = False  # The session is being closed, and no exception is passing.
        self.doubtful_tasks: list[JoinedTask] = []  # Closing has dropped them, with a write that may have changed no row.
        if before is None:
            finalize(owner, _report_lost_tasks, stack_of(owner))

    def has_committed_changes(self) -> bool:
        """Whether the owner's latest changes are committed. Whoever commits after a function's call expects it to have written."""
        if self.state == "kept":
            return self.follows_commit or bool(self.kinds() & {*CHANGES, "function"})
        return self.follows_commit and not self.kinds() & CHANGES

    def note_rollback(self) -> None:
        self.follows_commit = self.has_committed_changes()
        super().note_rollback()


def _report_lost_tasks(stack: Stack) -> None:
    """Runs when a session or connection is freed, or the process exits. Until then, even a closed session may be used again, and commit.

    It can't send the tasks as `close` does, because the garbage collector may have interrupted code that holds the broker's locks.
    """
    names = [task.name for level in _levels(stack) for task in level.written_tasks + level.waiting_tasks]
    if names and not any(level.kinds() & SURE_CHANGES for level in _levels(stack)):  # With a change, the tasks are rightly rolled back.
        raise NotCommitted(
            f"these tasks were not sent, because their transaction never ended: {', '.join(names)}. "
            "Commit or close the session after its last task. If it is closed already, use `with send_directly():`"
        )


latest: WeakKeyDictionary[Owner, Transaction] = WeakKeyDictionary()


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


def session_of(owner: Owner) -> Session | None:
    """A session itself, or the one that is using this connection."""
    if isinstance(owner, Session):
        return owner
    transaction = latest[owner].of_session if owner in latest else None
    return cast(Session | None, transaction.owner()) if transaction and transaction.state == "open" else None


def has_changes(session: Session, kinds: frozenset[str] = CHANGES) -> bool:
    """Includes those that it has yet to flush, but not its messages."""
    return any(level.kinds() & kinds for level in _levels(stack_of(session))) or has_unflushed_changes(session)


def has_unflushed_changes(session: Session) -> bool:
    return bool(session.new or session.deleted) or any(map(session.is_modified, session.dirty))


def follows_commit(owner: Owner) -> bool:
    """Whether it is a session that has committed changes, and has neither called `begin` nor changed anything since."""
    if not isinstance(owner, Session) or owner not in latest or has_changes(owner):
        return False
    return latest[owner].follows_commit if top_of(owner) else latest[owner].has_committed_changes()


def restore_tasks(connection: Connection, tasks: list[JoinedTask]) -> None:
    """The connection's next statement writes those of the tasks that a rollback has dropped."""
    kept = {task.write for level in _levels(stack_of(connection)) for task in level.written_tasks + level.waiting_tasks}
    level_of(connection).waiting_tasks += [task for task in tasks if task.write not in kept]


def _levels(stack: Stack) -> Iterator[Level]:
    level = stack.top
    while level:
        yield cast(Level, level)
        level = level.parent
