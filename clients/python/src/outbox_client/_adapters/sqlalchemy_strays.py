"""For the test helpers: finds messages that were enqueued after a session had committed their data.

Such a message is alone in a transaction that SQLAlchemy began by itself, right after a commit of other changes.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import cache
from weakref import WeakKeyDictionary

from sqlalchemy import Connection, Engine, event
from sqlalchemy.orm import Session, SessionTransaction, SessionTransactionOrigin

EXPLANATION = (
    "the session committed its changes before this message was enqueued, and closing the session would discard the message. "
    "Enqueue before that commit, for example by changing a helper's commit() to flush(). "
    "If the message belongs to no change, enqueue it in a session.begin() block"
)
_READS_ONLY = re.compile(r"\s*(SELECT|SHOW|SET|SAVEPOINT|RELEASE|ROLLBACK)\b", re.IGNORECASE)


@dataclass
class _Transaction:
    follows_commit: bool
    has_changes: bool = False
    is_committed: bool = False
    messages: set[tuple[str, int]] = field(default_factory=set)


# The latest transaction of each session, and of each connection that a session uses.
_latest: WeakKeyDictionary[object, _Transaction] = WeakKeyDictionary()


@cache
def listen() -> None:
    event.listen(Session, "after_transaction_create", _began)
    event.listen(Session, "after_begin", _connected)
    event.listen(Session, "after_commit", _committed)
    event.listen(Engine, "after_cursor_execute", _executed)


def note(session: object, schema: str, ids: Iterable[int]) -> None:
    if (latest := _latest.get(session)) and latest.follows_commit:
        latest.messages.update((schema, id) for id in ids)


def stray_ids(session: object, schema: str) -> set[int]:
    latest = _latest.get(session)
    if not isinstance(session, Session) or latest is None or latest.has_changes:
        return set()
    if session.new or session.dirty or session.deleted:
        return set()
    return {id for its_schema, id in latest.messages if its_schema == schema}


def _began(session: Session, transaction: SessionTransaction) -> None:
    if transaction.parent is None:
        before = _latest.get(session)
        follows_commit = before is not None and before.is_committed and before.has_changes
        _latest[session] = _Transaction(follows_commit and transaction.origin is SessionTransactionOrigin.AUTOBEGIN)


def _connected(session: Session, _: SessionTransaction, connection: Connection) -> None:
    if latest := _latest.get(session):
        _latest[connection] = latest


def _committed(session: Session) -> None:
    if (latest := _latest.get(session)) and not session.in_nested_transaction():
        latest.is_committed = True


def _executed(connection: Connection, _cursor: object, statement: str, *_: object) -> None:
    if (latest := _latest.get(connection)) and not _READS_ONLY.match(statement):
        latest.has_changes = True
