"""Django's database connections."""

from collections.abc import Collection
from typing import Any
from weakref import WeakKeyDictionary

from django.conf import settings
from django.db import DEFAULT_DB_ALIAS, connections, transaction
from django.db.backends.base.base import BaseDatabaseWrapper
from django.utils.connection import ConnectionProxy

from .._calls import Call, only_value
from .._errors import SetupError
from .._statements import statement
from .._wake import Waker
from .base import SyncAdapter

# The schema and id of each message that had no atomic block but a TestCase's own.
_strays_by_block: WeakKeyDictionary[object, set[tuple[str, int]]] = WeakKeyDictionary()


class Django(SyncAdapter):
    style = "percent"

    def how_to_begin(self) -> str:
        alias = self.connection.alias
        others = [it.alias for it in connections.all(initialized_only=True) if it.alias != alias and is_in_own_atomic(it)]
        if others:
            return (
                f"this call is for the database {alias!r}, but the open atomic block is on {others[0]!r}. "
                f"Pass the alias of your change as using= to both atomic and this call, such as using={others[0]!r}. "
                "Blocks on two databases commit separately"
            )
        argument = "" if alias == DEFAULT_DB_ALIAS else f"using={alias!r}"
        return (
            f"put one transaction.atomic({argument}) around both the change and this call. "
            f"If the change is in another database than {alias!r}, pass its alias as using= to both. "
            "For a signal's receiver, the block goes around the code that saves and sends the signal. "
            "A block around this call alone protects nothing"
        )

    def has_begun(self) -> bool:
        return bool(self.connection.in_atomic_block)

    def how_to_install(self) -> str:
        if any(app.startswith("outbox_client.django") for app in settings.INSTALLED_APPS):
            return super().how_to_install()
        return 'add "outbox_client.django" to INSTALLED_APPS and run the migrations'

    def stray_messages(self, schema: str) -> tuple[Collection[int], str]:
        ids = {id for block in self.connection.atomic_blocks for its_schema, id in _strays_by_block.get(block, ()) if its_schema == schema}
        return ids, (
            "only the test's own transaction was open, so production would raise NotInTransaction, "
            f"or commit a task of Django or Celery by itself; {self.how_to_begin()}"
        )

    def run[T](self, call: Call[T], schema: str, waker: Waker | None = None) -> T:
        arguments = call.make_arguments()
        self.require_transaction(call)
        with self.translating_errors(call, schema):
            result = call.result(self._fetch(*statement(call.name, arguments, schema, self.style)))
        blocks = self.connection.atomic_blocks
        if blocks and is_from_test(blocks[-1]):
            _strays_by_block.setdefault(blocks[-1], set()).update((schema, id) for id in call.enqueued_ids(result))
        if waker and call.needs_wake(result):
            self._wake_after_commit(waker)
        return result

    def _wake_after_commit(self, waker: Waker) -> None:
        self.connection.on_commit(waker.wake)
        # A hook that raises drops all later ones, so the wake goes first. A TestCase finds new hooks by position, so it keeps the order.
        hooks = self.connection.run_on_commit
        if hooks and not any(map(is_from_test, self.connection.atomic_blocks)):
            hooks.insert(0, hooks.pop())

    def _fetch(self, sql: str, values: list[Any]) -> object:
        if self.connection.vendor != "postgresql":
            raise SetupError(f"the outbox needs PostgreSQL, but the database {self.connection.alias!r} is {self.connection.display_name}")
        try:
            with self.connection.cursor() as cursor:
                cursor.execute(sql, values)
                return only_value(cursor.fetchone())
        except Exception:
            # Postgres has aborted the transaction. Django must know, or it would run the commit hooks if the error is caught.
            if self.connection.in_atomic_block:
                transaction.set_rollback(True, using=self.connection.alias)
            raise


def is_from_test(block: object) -> bool:
    """Django sets this flag for its own `atomic(durable=True)`, and has no public way to read it."""
    return getattr(block, "_from_testcase", False)


def is_in_own_atomic(connection: Any) -> bool:
    """A TestCase's blocks don't count."""
    return connection is not None and not all(map(is_from_test, connection.atomic_blocks))


ADAPTERS = {BaseDatabaseWrapper: Django, ConnectionProxy: Django}
