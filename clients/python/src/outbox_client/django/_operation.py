"""What the app's migrations share."""

from functools import partial

from django.db.backends.base.schema import BaseDatabaseSchemaEditor
from django.db.migrations import Migration, RunPython

from .._schema import install_sql, upgrade_sql
from ._database import migrate
from ._settings import schema


class OutboxMigration(Migration):
    atomic = False  # Each statement is atomic by itself, and an upgrade of a large outbox commits in batches.


class MigrateOutbox(RunPython):
    reduces_to_sql = True  # Makes `sqlmigrate` call it too.

    def __init__(self, from_version: int | None = None) -> None:
        # Going back keeps the schema, because it may hold unsent messages.
        super().__init__(partial(_migrate_or_print, from_version), RunPython.noop)

    def describe(self) -> str:
        return "Install or upgrade the outbox"


def _migrate_or_print(from_version: int | None, _apps: object, editor: BaseDatabaseSchemaEditor) -> None:
    if not editor.collect_sql:
        migrate(editor.connection)
    elif editor.connection.vendor == "postgresql":
        name = schema(editor.connection.alias)
        for statement in upgrade_sql(from_version, schema=name) if from_version else [install_sql(schema=name)]:
            editor.execute(statement, params=None)
