"""Inspects, installs and upgrades the outbox in one of Django's databases."""

from django.db.backends.base.base import BaseDatabaseWrapper
from django.db.migrations.loader import MigrationLoader

from .._adapters import sync_adapter_for
from .._calls import Call
from .._schema import install_sql, quoted, upgrade_sql
from ._settings import schema

APP = "outbox_client"


def access(connection: BaseDatabaseWrapper) -> str:
    """Returns `missing` if the database has no outbox, or else what the login is to it: `owner`, `user` or `stranger`."""
    if connection.vendor != "postgresql":
        return "missing"
    name = schema(connection.alias)
    return sync_adapter_for(connection).run(Call("access", {"schema": name}, str, needs_transaction=False), name)


def version(connection: BaseDatabaseWrapper) -> int:
    return sync_adapter_for(connection).run(Call("schema_version", {}, int, needs_transaction=False), schema(connection.alias))


def is_migrated(connection: BaseDatabaseWrapper) -> bool:
    loader = MigrationLoader(connection)
    last = loader.graph.leaf_nodes(APP)
    return bool(last) and last[0] in loader.applied_migrations


def was_used(connection: BaseDatabaseWrapper, name: str) -> bool:
    return sync_adapter_for(connection).run(Call("was_used", {"schema": name}, str, needs_transaction=False), name) == "yes"


def may_install(connection: BaseDatabaseWrapper) -> bool:
    return sync_adapter_for(connection).run(Call("may_install", {}, str, needs_transaction=False), schema(connection.alias)) == "yes"


def migrate(connection: BaseDatabaseWrapper) -> None:
    """Brings the outbox to this package's version. It accepts an outbox that was installed in another way."""
    if connection.vendor != "postgresql":
        return
    name, is_new = schema(connection.alias), access(connection) == "missing"
    _execute(connection, [install_sql(schema=name)] if is_new else upgrade_sql(version(connection), schema=name))


def rename(connection: BaseDatabaseWrapper, new: str) -> None:
    """Renames the outbox's schema. The install then puts the new name into its functions, but only at the latest version."""
    migrate(connection)
    _execute(connection, [f"ALTER SCHEMA {quoted(schema(connection.alias))} RENAME TO {quoted(new)}", install_sql(schema=new)])


def _execute(connection: BaseDatabaseWrapper, statements: list[str]) -> None:
    with connection.cursor() as cursor:
        for statement in statements:
            cursor.execute(statement)
