"""Refuses a handler's writes through Django's other connections, such as the one that `asyncio.run` uses."""

import re
from collections.abc import Callable
from functools import partial
from typing import Any

from django.db import connections
from django.db.backends.signals import connection_created

from .._calls import only_value
from .._handling import running_handler

# These change no rows, and some must not follow a query or run in a transaction.
_CONTROL = re.compile(r"\s*(SET|BEGIN|COMMIT|SAVEPOINT|RELEASE|ROLLBACK|VACUUM)\b[^;]*[;\s]*", re.IGNORECASE)


def watch_connections() -> None:
    """Covers this thread's connections, and those that any thread opens later."""
    connection_created.connect(_watch)
    for connection in connections.all(initialized_only=True):
        _watch(connection)


def _watch(connection: Any, **_: object) -> None:
    if connection.vendor == "postgresql" and _execute not in connection.execute_wrappers:
        connection.execute_wrappers.insert(0, _execute)  # An application's wrapper removes the last one when its block ends.


def _execute(execute: Callable[..., object], sql: object, parameters: object, is_many: bool, context: dict[str, Any]) -> object:
    handling, connection = running_handler(), context["connection"]
    query = partial(_query, connection)
    if not handling or _CONTROL.fullmatch(str(sql)) or not handling.is_other_connection(connection, query):
        return execute(sql, parameters, is_many, context)

    commits_alone = connection.get_autocommit()
    if commits_alone:
        query("BEGIN")
    try:
        result = execute(sql, parameters, is_many, context)
        handling.refuse_writes(query)
        return result
    finally:
        if commits_alone and not connection.connection.closed:
            query("COMMIT")  # After an error or a refusal, it rolls back.


def _query(connection: Any, sql: str) -> object:
    with connection.wrap_database_errors, connection.connection.cursor() as cursor:
        cursor.execute(sql)
        return only_value(cursor.fetchone()) if cursor.description else None
