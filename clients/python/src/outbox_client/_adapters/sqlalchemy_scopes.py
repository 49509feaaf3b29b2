"""Follows the transactions and savepoints that tasks open through SQLAlchemy, so that `_scopes` can check their calls."""

import threading
from contextlib import suppress
from functools import cache

from sqlalchemy import Connection, Engine, event
from sqlalchemy.orm import Session, SessionTransaction, SessionTransactionOrigin

from .._errors import NotCommitted, NotInTransaction
from .._scopes import Scope, current_caller, stack_of


@cache
def listen() -> None:
    event.listen(Session, "after_transaction_create", _session_began)
    event.listen(Session, "before_commit", _check_complete)
    event.listen(Session, "after_commit", _session_committed)
    event.listen(Session, "after_transaction_end", _session_ended)
    event.listen(Engine, "begin", lambda connection: _begin(connection, is_explicit=False))
    event.listen(Engine, "commit", _connection_commits)
    event.listen(Engine, "rollback", lambda connection: _end(connection, is_kept=False))
    event.listen(Engine, "savepoint", lambda connection, *_: _begin_savepoint(connection))
    event.listen(Engine, "release_savepoint", lambda connection, *_: _end_savepoint(connection, is_kept=True))
    event.listen(Engine, "rollback_savepoint", lambda connection, *_: _end_savepoint(connection, is_kept=False))


def _session_began(session: Session, transaction: SessionTransaction) -> None:
    if transaction.nested:
        _begin_savepoint(session)
    elif transaction.parent is None:
        _begin(session, is_explicit=transaction.origin is SessionTransactionOrigin.BEGIN)


def _session_committed(session: Session) -> None:
    if scope := stack_of(session).top:
        scope.state = "kept"


def _session_ended(session: Session, transaction: SessionTransaction) -> None:
    if scope := stack_of(session).top:
        if transaction.nested:
            _end_savepoint(session, is_kept=scope.state == "kept")
        elif transaction.parent is None:
            _end(session, is_kept=scope.state == "kept")


def _connection_commits(connection: Connection) -> None:
    try:
        while (scope := stack_of(connection).top) and scope.parent:
            _end_savepoint(connection, is_kept=True)
        _check_complete(connection)
    except NotCommitted:
        _end(connection, is_kept=False)
        connection.connection.rollback()  # SQLAlchemy assumes that a failed commit has ended the transaction.
        raise
    _end(connection, is_kept=True)


def _check_complete(owner: object) -> None:
    if (scope := stack_of(owner).top) and not scope.parent:
        scope.check_complete()


def _begin(owner: object, *, is_explicit: bool) -> None:
    _end(owner, is_kept=False)  # A BEGIN that failed has left its scope open.
    stack, caller = stack_of(owner), current_caller()
    if not isinstance(caller, threading.Thread):
        stack.push(Scope(is_exclusive=is_explicit))
        # Any statement of an abandoned branch begins a transaction. That is not the one which the branch meant.
        if is_explicit or not stack.is_abandoned(caller):
            stack.remember(stack.top)


def _begin_savepoint(owner: object) -> None:
    stack, scope = stack_of(owner), Scope(is_exclusive=True)
    if stack.top:
        with suppress(NotInTransaction):  # Only a call of the outbox raises it.
            if stack.meant_by(current_caller(), has_transaction=True) is stack.top or not stack.top.is_held_against(current_caller()):
                stack.remember(scope)
        if stack.remembered() is not scope:
            scope.opener = stack.top.opener  # It is part of another task's scope.
        stack.push(scope)


def _end_savepoint(owner: object, *, is_kept: bool) -> None:
    stack = stack_of(owner)
    if (scope := stack.top) and scope.parent:
        if stack.remembered() is scope:
            scope.was_ended_for_opener = current_caller() is not scope.opener()
            stack.remember(scope.parent)
        if is_kept:
            scope.parent.failure = scope.parent.failure or scope.failure
        stack.pop(is_kept=is_kept)


def _end(owner: object, *, is_kept: bool) -> None:
    stack = stack_of(owner)
    if stack.top:
        root, remembered = stack.top.root(), stack.remembered()
        if remembered and remembered.root() is root and current_caller() is not root.opener():
            # `async with session` closes it in a new task. The opener may go on after that, but a rollback abandons its branches.
            is_forgotten = stack.forget_in_opener(root)
            root.was_ended_for_opener = is_kept or not is_forgotten
        stack.remember(None)
        while stack.top:
            stack.pop(is_kept=is_kept)
