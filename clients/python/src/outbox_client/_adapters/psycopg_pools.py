"""A task that takes a connection from psycopg's pool starts new work, even if it was started in a block on that connection.

The pool hands out the same object each time, and its only checkout hook belongs to the application. So this module wraps `getconn`.
"""

import sys
from functools import cache, wraps
from typing import Any

from .._scopes import stack_of


def follow_checkouts() -> None:
    if "psycopg_pool" in sys.modules:
        from psycopg_pool import AsyncConnectionPool, ConnectionPool

        _wrap(ConnectionPool, AsyncConnectionPool)


@cache
def _wrap(sync_pool: Any, async_pool: Any) -> None:
    take, take_async = sync_pool.getconn, async_pool.getconn

    @wraps(take)
    def getconn(*args: Any, **kwargs: Any) -> object:
        return _without_scope(take(*args, **kwargs))

    @wraps(take_async)
    async def getconn_async(*args: Any, **kwargs: Any) -> object:
        return _without_scope(await take_async(*args, **kwargs))

    sync_pool.getconn, async_pool.getconn = getconn, getconn_async


def _without_scope(connection: object) -> object:
    stack_of(connection).remember(None)
    return connection
