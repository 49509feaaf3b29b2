"""The types of `connection`. They are protocols, because a union with the class of a missing library would accept anything."""

from collections.abc import Awaitable
from typing import Protocol


class SyncConnection(Protocol):
    """A connection or session of psycopg, psycopg2, SQLAlchemy or Django. An engine or a pool is none."""

    def commit(self) -> None: ...


class _AsyncCommitting(Protocol):
    def commit(self) -> Awaitable[None]: ...


class _Asyncpg(Protocol):
    def is_in_transaction(self) -> bool: ...


AsyncConnection = _AsyncCommitting | _Asyncpg
