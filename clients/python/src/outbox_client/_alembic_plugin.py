"""Keeps the outbox's tables out of the revisions that Alembic generates. Alembic 1.18 and newer load this through an entry point."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from importlib.resources import files
from types import ModuleType
from typing import TYPE_CHECKING

from alembic import util

from ._schema import table_names

if TYPE_CHECKING:  # Alembic is only partly imported when it loads its plugins.
    from alembic.autogenerate.api import AutogenContext
    from alembic.operations.ops import MigrateOperation, UpgradeOps
    from alembic.runtime.plugins import Plugin

log = logging.getLogger("alembic.autogenerate.outbox")


class _EntryPoint(ModuleType):
    """Early versions of Alembic expect a list of modules, and later ones a module. This is both."""

    def __iter__(self) -> Iterator[ModuleType]:
        yield self

    def setup(self, plugin: Plugin) -> None:
        plugin.add_autogenerate_comparator(_keep_outboxes, "schema", qualifier="postgresql", priority=util.DispatchPriority.LAST)


entry_point = _EntryPoint(__name__)


def _keep_outboxes(context: AutogenContext, upgrade: UpgradeOps, _schemas: object) -> util.PriorityDispatchResult:
    """Filters by table, because an outbox may share its schema with the application's tables."""
    connection, tables = context.connection, table_names()
    assert connection is not None  # Autogenerate has no offline mode.
    query = (files("outbox_client") / "sql/outbox_schemas.sql").read_text("utf-8")
    schemas = set(connection.exec_driver_sql(query).scalars())

    def changes_an_outbox(operation: MigrateOperation) -> bool:
        schema = getattr(operation, "schema", None) or connection.dialect.default_schema_name
        return schema in schemas and getattr(operation, "table_name", None) in tables

    kept = [operation for operation in upgrade.ops if not changes_an_outbox(operation)]
    if len(kept) < len(upgrade.ops):
        log.info("Ignored all detected changes to the outbox's tables")
        upgrade.ops[:] = kept
    return util.PriorityDispatchResult.CONTINUE
