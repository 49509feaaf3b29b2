"""Finds the Django transaction that a task belongs to."""

from django.db import connections
from django.db.backends.base.base import BaseDatabaseWrapper

from .._outbox import Outbox
from ..django._settings import configured_outbox
from ._app import unclear


class DjangoDatabase:
    def __init__(self, alias: str) -> None:
        self._alias = alias

    def find_transaction(self) -> BaseDatabaseWrapper | None:
        if connections[self._alias].in_atomic_block:
            return connections[self._alias]
        for connection in connections.all(initialized_only=True):
            if connection.in_atomic_block:
                raise unclear(f"the open transaction is on the database {connection.alias!r}, but use_django names {self._alias!r}")
            if not _has_autocommit(connection):
                raise unclear(f"the database {connection.alias!r} has autocommit off, so the call needs transaction.atomic() around it")
        return None

    def outbox_for(self, connection: BaseDatabaseWrapper) -> Outbox:
        return configured_outbox(connection.alias)


def _has_autocommit(connection: BaseDatabaseWrapper) -> bool:
    """Django's `get_autocommit` would connect."""
    return bool(connection.settings_dict["AUTOCOMMIT"] if connection.connection is None else connection.autocommit)
