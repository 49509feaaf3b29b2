"""Django's database connections."""

from typing import Any

from django.conf import settings
from django.db import transaction
from django.db.backends.base.base import BaseDatabaseWrapper
from django.utils.connection import ConnectionProxy

from .._errors import SetupError
from .._wake import Waker
from .base import SyncAdapter


class Django(SyncAdapter):
    style = "percent"
    how_to_begin = "with transaction.atomic()"

    def is_in_transaction(self) -> bool:
        return bool(self.connection.in_atomic_block)

    def wake_after_commit(self, waker: Waker) -> None:
        self.connection.on_commit(waker.wake)

    def how_to_install(self) -> str:
        if any(app.startswith("outbox_client.django") for app in settings.INSTALLED_APPS):
            return super().how_to_install()
        return 'add "outbox_client.django" to INSTALLED_APPS and run the migrations'

    def fetch(self, sql: str, arguments: dict[str, Any]) -> str:
        if self.connection.vendor != "postgresql":
            raise SetupError(f"the outbox needs PostgreSQL, but the database {self.connection.alias!r} is {self.connection.display_name}")
        try:
            with self.connection.cursor() as cursor:
                cursor.execute(sql, arguments)
                return str(cursor.fetchone()[0])
        except Exception:
            # Postgres has aborted the transaction. Django must know, or it would run the commit hooks if the error is caught.
            if self.connection.in_atomic_block:
                transaction.set_rollback(True, using=self.connection.alias)
            raise


ADAPTERS = {BaseDatabaseWrapper: Django, ConnectionProxy: Django}
