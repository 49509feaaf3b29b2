"""Alembic, with the package's wheel on its path."""

import io
import sys
from pathlib import Path

import pytest
from alembic.migration import MigrationContext
from alembic.operations import Operations
from sqlalchemy import NullPool, create_engine, inspect, make_url

from outbox_client import install_sql
from outbox_client.alembic import execute

from . import servers
from .project import output_of

AUTOGENERATE = """
import sys
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from sqlalchemy import MetaData, create_engine, make_url

with create_engine(make_url(sys.argv[1]).set(drivername="postgresql+psycopg")).connect() as connection:
    for change, item in compare_metadata(MigrationContext.configure(connection, opts={"include_schemas": True}), MetaData()):
        print(change, item)
"""
ODD_SCHEMA = "100% :mine"


def test_autogenerate_keeps_every_outbox_but_still_drops_the_projects_tables(wheel: Path, empty_url: str) -> None:
    for schema in ("acme", "public"):
        servers.execute(empty_url, install_sql(schema=schema))
    servers.execute(empty_url, "CREATE TABLE old (id int); CREATE SCHEMA chat; CREATE TABLE chat.message (id int)")
    changes = output_of(sys.executable, "-c", AUTOGENERATE, empty_url, PYTHONPATH=str(wheel))
    assert sorted(changes.splitlines()) == ["remove_table chat.message", "remove_table old"]


@pytest.mark.parametrize("options", [{}, {"paramstyle": "named"}])
def test_offline_sql_is_printed_unchanged(options: dict[str, str]) -> None:
    printed, sql = io.StringIO(), install_sql(schema=ODD_SCHEMA)
    offline = {"as_sql": True, "literal_binds": True, "output_buffer": printed}
    with Operations.context(MigrationContext.configure(url="postgresql+psycopg://", dialect_opts=options, opts=offline)):
        execute(sql)
    assert printed.getvalue().strip() == sql.strip()


def test_a_revision_installs_nothing_on_sqlite() -> None:
    printed = io.StringIO()
    with create_engine("sqlite://", poolclass=NullPool).begin() as connection:
        for options in ({}, {"as_sql": True, "output_buffer": printed}):
            with Operations.context(MigrationContext.configure(connection, opts=options)):
                execute(install_sql())
        assert (inspect(connection).get_table_names(), printed.getvalue()) == ([], "")


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2"])
def test_a_revision_installs_the_outbox(driver: str, empty_url: str) -> None:
    engine = create_engine(make_url(empty_url).set(drivername=f"postgresql+{driver}"), poolclass=NullPool)
    with engine.begin() as connection, Operations.context(MigrationContext.configure(connection)):
        execute(install_sql(schema=ODD_SCHEMA))
    assert "up to date" in output_of("outbox", "migrate", "--check", OUTBOX_DATABASE_URL=empty_url, OUTBOX_SCHEMA=ODD_SCHEMA)
