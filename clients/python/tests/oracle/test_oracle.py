"""A random handler does with an inbox what it does without one, except where the manual lists the difference.

PROPERTY_SEEDS=2000 runs more of them. The setups share the seeds, and a seed always gets the same setup.
"""

import os
import re
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import psycopg
import pytest

from outbox_client import NotCommitted, install_sql
from outbox_client._inbox.sqlalchemy_session import CLOSED

from .. import servers
from ..test_guides import page
from .differences import Comparison, Line
from .handlers import Job, Step, random_handler
from .runs import Outcome, Run
from .setups import SETUPS, Setup

SEEDS = range(int(os.environ.get("PROPERTY_SEEDS", "240")))
TABLES, TAKE_ROWS = (Path(__file__).with_name(name).read_bytes() for name in ("tables.sql", "take_rows.sql"))


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with servers.empty_database() as url:
        servers.execute(url, install_sql())
        servers.execute(url, TABLES.decode())
        yield url


@pytest.fixture
def observer(url: str) -> Iterator[psycopg.Connection[Any]]:
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute(TAKE_ROWS)
        yield connection


@pytest.mark.parametrize("name", SETUPS)
@pytest.mark.filterwarnings("ignore::DeprecationWarning:sqlalchemy")  # SQLModel warns when SQLAlchemy itself calls execute().
def test_a_handler_does_what_it_would_do_without_an_inbox(name: str, url: str, observer: psycopg.Connection[Any]) -> None:
    def outcome_of(setup: Setup, handler: Job, *, has_inbox: bool) -> Outcome:
        outcome = Run(setup, has_inbox=has_inbox).handle(handler)
        ((rows, outcome.n_credits),) = observer.execute(TAKE_ROWS)
        outcome.rows = set(rows)
        return outcome

    seeds, failures, n_acknowledged = SEEDS[list(SETUPS).index(name) :: len(SETUPS)], [], 0
    with closing(SETUPS[name](url)) as setup:
        for seed in seeds:
            handler = random_handler(seed, has_jobs=setup.has_jobs, is_async=setup.is_async)
            try:
                alone, with_inbox = outcome_of(setup, handler, has_inbox=False), outcome_of(setup, handler, has_inbox=True)
            except Exception as error:
                raise AssertionError(f"seed {seed} could not be run:\n{handler}") from error
            if unlisted := [
                it.what for it in Comparison(handler, alone, with_inbox, is_scoped=setup.has_jobs).differences() if it.line is None
            ]:
                failures.append(f"seed {seed}: {'; '.join(unlisted)}\n{handler}")
            n_acknowledged += with_inbox.error is None
    if failures:
        pytest.fail("\n\n".join(failures), pytrace=False)
    assert n_acknowledged > len(seeds) / 3  # Only acknowledged messages have rows and reads to compare.


@pytest.mark.parametrize("name", SETUPS)
@pytest.mark.filterwarnings("ignore::DeprecationWarning:sqlalchemy")
def test_the_oracle_excuses_exactly_the_closes_that_the_inbox_refuses(name: str, url: str) -> None:
    """A random handler always reads with `text()` before it closes its session, so these are written by hand."""
    with closing(SETUPS[name](url)) as setup:
        reads = dict.fromkeys(["read", "read the clock"], not setup.has_jobs)  # For a scoped session, Postgres says that they are reads.
        for action, is_refused in {"commit": False, "count": False, **reads, "add": True}.items():
            handler = Job("h", [Step("h.0", action), Step("h.1", "close")], "commit")
            error = Run(setup, has_inbox=True).handle(handler).error
            assert (str(error) if error else None) == (CLOSED if is_refused else None), action
            (refusal,) = Comparison(handler, Outcome(), Outcome(NotCommitted(CLOSED)), is_scoped=setup.has_jobs).differences()
            assert refusal.line == (Line.CLOSING if is_refused else None), action


def test_the_manual_lists_each_difference_that_the_oracle_accepts() -> None:
    section = page("libraries/sqlalchemy.md").partition("### What the inbox changes for a handler")[2].partition("\n## ")[0]
    section += page("libraries/flask.md")
    assert {line.value for line in Line} <= set(re.findall(r"^- \*\*(.+?)\.\*\*", section, re.MULTILINE))
