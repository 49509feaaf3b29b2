"""The schema's SQL."""

import sys
from typing import Any

import psycopg
import pytest

from outbox_client import SCHEMA_VERSION, Outbox, SetupError, install_sql, upgrade_sql
from outbox_client._schema import render

from .cases import each_case
from .project import output_of


@each_case("schemas")
def test_the_schemas_name_is_replaced(case: Any) -> None:
    assert render(case["sql"], case["schema"]) == case["rendered"]


@pytest.mark.parametrize("options", [[], ["--roles"], ["--from", str(SCHEMA_VERSION - 1)]])
def test_the_sql_is_what_the_program_prints(options: list[str]) -> None:
    ours = output_of(sys.executable, "-m", "outbox_client", *options, OUTBOX_SCHEMA='My-"Schema')
    assert ours.strip() == output_of("outbox", "migrate", "--print-sql", *options, OUTBOX_SCHEMA='My-"Schema').strip()


def test_a_bad_name_or_too_old_a_version_is_refused() -> None:
    for name in ("", "it's", "a\nb", "é" * 32):
        with pytest.raises(ValueError, match="schema's name"):
            install_sql(schema=name)
    with pytest.raises(ValueError, match="outbox migrate"):
        upgrade_sql(8)


def test_an_empty_name_is_refused_but_an_empty_variable_counts_as_unset(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OUTBOX_SCHEMA", "")
    assert install_sql() == install_sql(schema="outbox")
    with pytest.raises(ValueError, match="schema's name"):
        Outbox(schema="")
    with pytest.raises(ValueError, match="schema's name"):
        Outbox().for_source("acme", schema="")


def test_a_renamed_schema_is_explained_and_the_install_repairs_it(empty_url: str) -> None:
    outbox = Outbox(schema="renamed")
    with psycopg.connect(empty_url, autocommit=True) as connection:
        connection.execute(install_sql().encode())
        for step in ("ALTER SCHEMA outbox RENAME TO renamed", install_sql()):
            connection.execute(step.encode())
            with pytest.raises(SetupError, match=r"renamed or copied.*outbox migrate"), connection.transaction():
                outbox.enqueue(connection, "orders", "t", {})
        connection.execute(install_sql(schema="renamed").encode())
        with connection.transaction():
            outbox.enqueue(connection, "orders", "t", {})
        assert connection.execute("SELECT count(*) FROM renamed.message").fetchall() == [(1,)]
