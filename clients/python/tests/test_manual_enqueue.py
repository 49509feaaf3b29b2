"""Runs the first example of the page for Python."""

import psycopg
import pytest

from outbox_client import install_sql

from . import servers
from .test_guides import blocks, page


def test_the_first_enqueue_commits_even_after_an_earlier_query(empty_url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DATABASE_URL", empty_url)
    servers.execute(empty_url, install_sql())
    servers.execute(empty_url, (servers.CHECKOUT / "examples/quickstart/shop.sql").read_text("utf-8"))
    servers.execute(empty_url, "INSERT INTO shop_order VALUES (42, 'Ada', 30)")
    _, example = blocks(page("libraries/python.md"))[0]
    set_up, block = example.split("\nwith ")

    exec(f"{set_up}\nconnection.execute('SELECT 1')\nwith {block}\nconnection.close()", {})

    with psycopg.connect(empty_url) as connection:
        assert connection.execute("SELECT is_paid, message_type FROM shop_order, outbox.message").fetchall() == [(True, "order.paid.v1")]
        _, assertions = blocks(page("libraries/python.md").partition("\n## Test\n")[2])[0]
        exec(assertions, {"connection": connection})
