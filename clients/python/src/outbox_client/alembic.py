"""Runs the outbox's SQL in an Alembic revision."""

from alembic import op

__all__ = ["execute"]


def execute(sql: str) -> None:
    """Runs the SQL unchanged, or prints it for `upgrade --sql`. With some `env.py` files, `op.execute` would print each % twice.

    On another database than PostgreSQL, such as a test's SQLite, it does nothing.
    """
    context = op.get_context()
    if context.dialect.name != "postgresql":
        return
    if context.as_sql:
        context.impl.static_output(sql)
    else:
        op.get_bind().exec_driver_sql(sql, execution_options={"no_parameters": True})
