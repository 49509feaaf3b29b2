"""Finds the SQLAlchemy transaction that a task belongs to."""

import asyncio
import weakref
from collections.abc import Iterable
from functools import partial
from typing import Any, cast

from sqlalchemy import Connection, Engine
from sqlalchemy.exc import InvalidRequestError, UnboundExecutionError
from sqlalchemy.orm import Session

from .._adapters.base import has_failed
from .._adapters.sqlalchemy import flush, mark_changed_for_zope
from .._adapters.sqlalchemy_binds import bind_of, bind_tasks_to, writer_of
from .._adapters.sqlalchemy_events import follow_changes
from .._adapters.sqlalchemy_transactions import Owner, Transaction, connection_of, latest, level_of, of_inboxes, used_by_caller
from .._errors import OutboxError, SetupError
from .._outbox import Outbox
from .._scopes import Outcome, current_caller
from ._driver import join_driver
from ._task import FAILED, NO_COMMIT, ROLLED_BACK, CannotJoin, Join, Origin, Outlook, Task, ask_postgres


class SqlAlchemyDatabase:
    def __init__(self, engines: Iterable[Any], outbox: Outbox) -> None:
        self._engines = [getattr(engine, "sync_engine", engine) for engine in engines]
        if not self._engines or not all(isinstance(engine, Engine) for engine in self._engines):
            raise TypeError("use_sqlalchemy needs the Engine or AsyncEngine of the outbox's database")
        if not isinstance(outbox, Outbox):
            raise TypeError("outbox must be an Outbox, also for an async engine")
        self._outbox = outbox
        follow_changes()

    def find(self, origin: Origin) -> Join | None:
        owners = _open_owners()
        for other in owners:
            if not self._has_outbox(other) and _session_of(other) is None and latest[other].may_have_changes():
                level_of(other).at_end[origin] = lambda outcome: None if outcome == "committed" else origin.note_end("other rollback")
        candidates = self._candidates(owners)
        candidates = self._routing_sessions(candidates) or candidates
        if len(candidates) == 1:
            (owner,) = candidates
            if _is_meant_to_commit(owner):
                return partial(self._join, owner, None)
            if (outlook := self._ask(owner)) and outlook.has_written:
                return partial(self._join, owner, outlook)
        if any(_is_meant_to_commit(owner) or latest[owner].may_have_changes() for owner in owners):
            raise CannotJoin(self._why_unclear(owners))
        if _dependency_may_have_changes():
            raise CannotJoin("a sync dependency may have a transaction open, which this handler can't see before it uses the session")
        for owner in owners:
            if _session_of(owner) is None:
                latest[owner].at_end[origin.line] = partial(_warn_of_later_changes, latest[owner], origin)
        return None

    def has_transaction(self) -> bool:
        return any(self._has_outbox(it) and (_is_meant_to_commit(it) or latest[it].may_have_changes()) for it in _open_owners())

    def given(self, connection: Any) -> Join:
        owner = connection() if hasattr(connection, "registry") else connection  # A scoped session returns its session.
        owner = getattr(owner, "sync_session", None) or getattr(owner, "sync_connection", owner)
        if not isinstance(owner, Owner):
            return partial(join_driver, self._outbox, owner)
        return partial(self._join, owner, None)

    def _candidates(self, owners: list[Owner]) -> list[Owner]:
        """Those on the outbox's database that the caller used last. A session stands for its connection."""
        owners = [owner for owner in owners if self._has_outbox(owner)]
        binds = [bind_of(owner) for owner in owners if isinstance(owner, Session)]
        owners = [owner for owner in owners if owner not in binds and _session_of(owner) not in owners]
        owners = [owner for owner in owners if latest[owner].last_user() is current_caller()]
        share_an_inbox = len(set(map(bind_of, owners))) == 1 and bind_of(owners[0]) in of_inboxes
        return owners[-1:] if share_an_inbox else owners

    def _routing_sessions(self, candidates: list[Owner]) -> list[Owner]:
        """Those that default to a replica, but write to the outbox's database. A session that only reads is never asked for a write."""
        if not candidates:
            sessions = [it.owner_if_open() for it in used_by_caller() if it.last_user() is current_caller()]
            return [it for it in sessions if it is not None and self._is_named(_writer_if_meant_to_commit(it))]
        # Unlike its session, a connection doesn't know of a savepoint that has run no statement yet.
        session = _session_of(candidates[0]) if len(candidates) == 1 else None
        if session is not None and _writer_if_meant_to_commit(session) is cast(Connection, candidates[0]).engine:
            return [session]
        return []

    def _has_outbox(self, owner: Owner) -> bool:
        return self._is_named(bind_of(owner))

    def _is_named(self, bind: Engine | Connection | None) -> bool:
        # execution_options() copies an engine, but shares its pool.
        return bind is not None and any(bind.engine.pool is engine.pool for engine in self._engines)

    def _why_unclear(self, owners: list[Owner]) -> str:
        if not all(map(self._has_outbox, owners)):
            return "an open transaction is not on an engine that use_sqlalchemy names"
        return {
            0: "another thread or asyncio task was the last to use the open transaction",
            1: "the open transaction may have changes, but nothing shows that it will be committed, so use a begin() block",
        }.get(len(self._candidates(owners)), "several sessions or connections have a transaction open")

    def _ask(self, owner: Owner) -> Outlook | None:
        """Postgres also knows of a function's changes. But it can't tell a session's changes from those of an outer transaction."""
        connection = latest[owner].connection() if isinstance(owner, Session) else owner
        if connection is None or _needs_await(owner) or _has_outer_transaction(owner) or not _is_active(owner):
            return None
        outlook = ask_postgres(self._outbox, connection)
        if outlook.has_written:
            latest[owner].kinds.add("change")
        elif connection.dialect.name == "postgresql":
            for transaction in (latest[owner], latest[connection]):
                transaction.kinds -= {"function", "other"}
        return outlook

    def _join(self, owner: Owner, outlook: Outlook | None, task: Task) -> None:
        bind = _choose_bind(owner) if isinstance(owner, Session) else owner
        if not _is_active(owner):
            raise CannotJoin(FAILED)
        if not _needs_await(owner):
            self._write_now(owner, bind, outlook, task)
        elif not owner.in_transaction():
            raise CannotJoin("the async session or connection has no open transaction")
        elif _has_autocommit(owner):
            _refuse_changes_elsewhere(owner)
            task.send_directly()
        else:  # `delay` can't await.
            level_of(connection_of(owner) or owner).writes.append(partial(self._write_later, task))
        if not task.is_published:
            _watch(owner, task)

    def _write_now(self, owner: Owner, bind: Engine | Connection, outlook: Outlook | None, task: Task) -> None:
        try:
            # With commit order, a group's lock must come after the row locks, or it could deadlock.
            # Without a group, a flush could only hurt, because a new row may lack the task's id.
            if isinstance(owner, Session) and task.messages[0].message_group is not None:
                flush(owner)
            connection = _connect(owner, bind) if isinstance(owner, Session) else owner
            outlook = outlook or self._outlook_for(task, connection)
            if outlook.is_read_only and not outlook.has_autocommit and owner in latest and latest[owner].has_changes():
                raise CannotJoin("the session has changes, but gives the outbox a read-only connection, so pass the writer's to tasks_in")
            if outlook.has_autocommit:
                _refuse_changes_elsewhere(owner)
            task.write(self._outbox, connection, outlook)
        except InvalidRequestError:  # SQLAlchemy refuses any statement now.
            raise CannotJoin(FAILED) from None
        if not task.is_published:
            mark_changed_for_zope(owner)

    def _write_later(self, task: Task, connection: Connection) -> None:
        task.write(self._outbox, connection, self._outlook_for(task, connection))

    def _outlook_for(self, task: Task, connection: Connection) -> Outlook:
        outlook = ask_postgres(self._outbox, connection)
        if outlook.has_autocommit and task.origin.is_in_tasks_in:  # A replica's engine often has AUTOCOMMIT.
            outlook.is_read_only = ask_postgres(self._outbox, connection, needs_transaction=False).is_read_only
        return outlook


def _choose_bind(session: Session) -> Engine | Connection:
    try:
        bind = writer_of(session)
    except SetupError as error:
        if isinstance(error.__cause__, UnboundExecutionError):
            raise CannotJoin(str(error)) from None
        raise
    # A router that looks only at `_flushing` names its reader. An async task waits for a statement, so it can follow the flush.
    used = latest[session].connection() if session in latest and session.in_transaction() else None
    if used is not None and used.engine is not bind.engine and _needs_await(session) and _holds_changes(used):
        bind = used.engine
    bind_tasks_to(session, bind)
    return bind


def _connect(session: Session, bind: Engine | Connection) -> Connection:
    connection = session.connection(bind_arguments={"bind": bind})
    bind_tasks_to(session, bind)  # Connecting may have begun the transaction.
    return connection


def _writer_if_meant_to_commit(owner: Owner) -> Engine | Connection | None:
    if not isinstance(owner, Session) or not _is_meant_to_commit(owner):
        return None
    try:
        writer = writer_of(owner)
    except OutboxError:
        return None
    has_autocommit = any(it.engine is writer.engine and _has_autocommit(it) for it in latest[owner].connections)
    return None if has_autocommit else writer


def _refuse_changes_elsewhere(owner: Owner) -> None:
    if owner in latest and any(map(_holds_changes, latest[owner].connections)):
        raise CannotJoin("the session gives the outbox a connection with AUTOCOMMIT, so pass the one that has its changes to tasks_in")


def _holds_changes(connection: Connection) -> bool:
    return connection.in_transaction() and not _has_autocommit(connection) and "change" in latest[connection].kinds


def _open_owners() -> list[Owner]:
    return [owner for it in used_by_caller() if (owner := it.owner_if_open()) is not None and not _has_autocommit(owner)]


def _watch(owner: Owner, task: Task) -> None:
    """Logs the task if its transaction doesn't commit."""
    level_of(owner)
    transaction = latest[owner]
    transaction.has_changes()  # Notes them, because a session forgets them when it is closed.
    holder = (connection_of(owner) if _has_outer_transaction(owner) else None) or owner
    level, held = level_of(holder), latest[holder]
    abandoned = weakref.finalize(holder, task.origin.report_lost, "its transaction was never committed or rolled back")

    def at_end(outcome: Outcome) -> None:
        abandoned.detach()
        if outcome == "committed":
            task.origin.note_end("own commit")
        if task.is_published:
            return
        if outcome == "committed":
            held.if_commit_fails.append(partial(at_end, "rolled back"))
        elif held.is_in_doubt:
            task.origin.report_in_doubt()
        elif transaction.commits_in_parts:
            task.origin.report_in_doubt("the commit failed, but its session has several connections, which commit separately")
        elif outcome == "rolled back":
            task.origin.report_lost(ROLLED_BACK)
        elif transaction.may_have_changes():
            task.origin.report_closed()
        else:  # As for a dispatcher that only locks rows
            task.origin.warn(NO_COMMIT)
            task.send_directly()

    level.at_end[task] = at_end


def _warn_of_later_changes(transaction: Transaction, origin: Origin, outcome: Outcome) -> None:
    """A task right after a commit belongs to that commit, and not to the session's next one."""
    if transaction.may_have_changes() and not (transaction.follows_commit and outcome == "committed"):
        origin.warn("it was sent before the first change of its transaction, so send it after that, or use a begin() block")


def _is_meant_to_commit(owner: Owner) -> bool:
    """A transaction that SQLAlchemy began by itself for a query is usually just closed."""
    if not latest[owner].kinds.isdisjoint(("change", "lock")) or bind_of(owner) in of_inboxes:
        return True
    if isinstance(owner, Session):
        # Unlike `dirty`, check_modified is safe while another thread uses the session.
        return latest[owner].is_exclusive or bool(owner.new or owner.deleted or owner.identity_map.check_modified())
    # Only a private field shows that a `with` block holds the transaction.
    return getattr(owner.get_transaction(), "_trans_subject", None) is owner


def _dependency_may_have_changes() -> bool:
    """FastAPI runs a sync dependency in an anyio thread, with a context of its own. So no handler can see what it has begun."""
    caller = current_caller()
    if not (isinstance(caller, asyncio.Task) or _is_anyio_thread(caller)) or any(it.last_user() is caller for it in used_by_caller()):
        return False
    everywhere = [owner for reference in latest.keyrefs() if (owner := reference()) is not None]
    return any(_is_anyio_thread(latest[it].last_user()) and latest[it].state == "open" and _is_meant_to_commit(it) for it in everywhere)


def _is_anyio_thread(caller: object) -> bool:
    return type(caller).__module__.startswith("anyio.")


def _session_of(connection: Owner) -> Owner | None:
    transaction = latest[connection].of_session
    return transaction.owner_if_open() if transaction else None


def _is_active(owner: Owner) -> bool:
    is_active = owner.is_active if isinstance(owner, Session) else not owner.invalidated
    return is_active and not has_failed(getattr(_pooled_connection(owner), "driver_connection", None))


def _has_autocommit(owner: Owner) -> bool:
    """With AUTOCOMMIT, SQLAlchemy only pretends to have a transaction."""
    return getattr(_pooled_connection(owner), "autocommit", False) is True


def _pooled_connection(owner: Owner) -> Any:
    connection = owner if isinstance(owner, Connection) else latest[owner].connection() if owner in latest else None
    return None if connection is None or connection.closed or connection.invalidated else connection.connection


def _needs_await(owner: Owner) -> bool:
    bind = bind_of(owner)
    if bind is None or not bind.dialect.is_async:
        return False
    from greenlet import getcurrent  # Only async engines need it.

    return not type(getcurrent()).__module__.startswith("sqlalchemy.")  # As it is in `run_sync` and in events


def _has_outer_transaction(owner: Owner) -> bool:
    return isinstance(owner, Session) and isinstance(bind_of(owner), Connection)
