"""The operation in each of the app's migrations."""

from django.db.backends.base.schema import BaseDatabaseSchemaEditor
from django.db.migrations import RunPython

from .._schema import install_sql
from ._database import migrate
from ._settings import schema


class MigrateOutbox(RunPython):
    reduces_to_sql = True  # Makes `sqlmigrate` call it too.

    def __init__(self) -> None:
        # Going back keeps the schema, because it may hold unsent messages.
        super().__init__(_migrate_or_print, RunPython.noop)

    def describe(self) -> str:
        return "Install or upgrade the outbox"


def _migrate_or_print(_apps: object, editor: BaseDatabaseSchemaEditor) -> None:
    if not editor.collect_sql:
        migrate(editor.connection)
    elif editor.connection.vendor == "postgresql":
        editor.execute(install_sql(schema=schema(editor.connection.alias)), params=None)
