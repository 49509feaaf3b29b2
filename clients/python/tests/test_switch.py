"""sql/switch/poller.sql on tables as people make them. Their owner is no superuser, and SQLAlchemy's ORM inserts."""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any
from urllib.parse import urlsplit
from uuid import UUID

import psycopg
import pytest
import sqlalchemy as sa
from sqlalchemy import orm

from outbox_client import install_sql

from . import servers

COLUMNS = "type varchar(80) NOT NULL, created_at timestamptz NOT NULL DEFAULT now(), processed_at timestamptz"
IDS = [UUID(int=n) for n in (1, 2, 3)]
NEXT_YEAR = datetime(datetime.now(UTC).year + 2, 1, 1, tzinfo=UTC)

# The rest of the table, three ids, further values of a row, and the user's edits of the file.
TABLES: dict[str, tuple[str, list[Any], dict[str, Any], dict[str, str]]] = {
    "further columns, and an audit trigger that names no schema": (
        """id uuid PRIMARY KEY, payload json, error text, row_id int NOT NULL DEFAULT 0, is_trial bool); CREATE TABLE audit ();
           CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit DEFAULT VALUES; RETURN NULL; END';
           CREATE TRIGGER audit AFTER UPDATE ON outbox_messages FOR EACH ROW EXECUTE FUNCTION audit()""",
        IDS,
        {"error": None},
        {"processed_at}": "processed_at, error, row_id, is_trial}"},
    ),
    "a status and cuids": (
        "id text PRIMARY KEY, payload text, status text NOT NULL DEFAULT 'new')",
        ["cm3x9k2ab0001", "cm3x9k2ab0002", "cm3x9k2ab0003"],
        {},
        {"processed_at}": "processed_at, status}", "= now()": "= now(), status = 'sent'", "processed_at IS NULL": "status = 'new'"},
    ),
    "a schedule without a zone": (
        "id bigint PRIMARY KEY, payload jsonb, not_before timestamp)",
        [2**62 + n for n in range(3)],
        {"not_before": NEXT_YEAR.replace(tzinfo=None)},
        {"processed_at}": "processed_at, not_before}", "available_at  => NULL": "available_at => not_before"},
    ),
    "partitions": (
        """id bigserial, payload jsonb, PRIMARY KEY (id, created_at)) PARTITION BY RANGE (created_at);
           CREATE TABLE early PARTITION OF outbox_messages FOR VALUES FROM (MINVALUE) TO ('2100-01-01')""",
        [None] * 3,
        {},
        {},
    ),
    "row security and a poller that deletes": (
        """id uuid PRIMARY KEY, payload jsonb, tenant text); ALTER TABLE outbox_messages ENABLE ROW LEVEL SECURITY;
           CREATE POLICY own ON outbox_messages USING (tenant = 'acme')""",
        IDS,
        {"tenant": "acme"},
        {"processed_at}": "processed_at, tenant}", "$$processed_at = now()$$": "NULL"},
    ),
}


@pytest.fixture
def logins(empty_url: str) -> Iterator[tuple[str, str]]:
    """The URLs of the table's owner, and of an application without any right on the outbox."""
    servers.execute(empty_url, install_sql())
    with servers.login(empty_url, "outbox_producer") as owner, servers.login(empty_url) as app:
        owners, apps = urlsplit(owner).username, urlsplit(app).username
        servers.execute(empty_url, f"GRANT CREATE ON DATABASE {urlsplit(owner).path[1:]} TO {owners}")
        servers.execute(empty_url, f"REVOKE CREATE ON SCHEMA public FROM PUBLIC; GRANT CREATE ON SCHEMA public TO {owners}")
        for kind in ("TABLES", "SEQUENCES", "FUNCTIONS"):
            servers.execute(owner, f"ALTER DEFAULT PRIVILEGES GRANT ALL ON {kind} TO {apps}")
        yield owner, app


@pytest.mark.parametrize("name", TABLES)
def test_the_rows_that_a_poller_would_send_are_enqueued(name: str, empty_url: str, logins: tuple[str, str]) -> None:
    (owner, app), (rest, ids, values, edits) = logins, TABLES[name]
    switch = (servers.CHECKOUT / "sql/switch/poller.sql").read_text()
    for old, new in edits.items():
        assert switch.count(old) == 1
        switch = switch.replace(old, new)
    servers.execute(owner, f"CREATE TABLE outbox_messages ({COLUMNS}, {rest}")
    engine = sa.create_engine(
        "postgresql+psycopg://", creator=lambda: psycopg.connect(app, options="-c timezone=Asia/Tokyo"), poolclass=sa.NullPool
    )
    row: Any = type("Row", (), {})
    orm.registry().map_imperatively(row, sa.Table("outbox_messages", sa.MetaData(), autoload_with=engine))

    with orm.Session(engine) as session:
        backlog, kept, withdrawn = (row(id=key, type="draft", payload="1", **values) for key in ids)
        session.add(backlog)
        session.commit()
        servers.execute(owner, switch)
        if name == "partitions":
            servers.execute(owner, "CREATE TABLE late PARTITION OF outbox_messages DEFAULT")
            kept.created_at = datetime(2101, 1, 1, tzinfo=UTC)
        session.add_all([kept, withdrawn])
        session.flush()
        kept.type = "placed"
        session.delete(withdrawn)
        session.commit()

    with psycopg.connect(empty_url) as admin:
        ((message_type, message_id, due),) = admin.execute("SELECT message_type, message_id, available_at FROM outbox.message")
        assert (message_type, message_id == IDS[1], due) == ("placed", ids is IDS, NEXT_YEAR if "not_before" in values else None)
        assert admin.execute("SELECT type FROM outbox_messages WHERE processed_at IS NULL").fetchall() == [("draft",)]
        may_attach = "SELECT has_function_privilege(%s, 'old_outbox.on_insert()', 'EXECUTE')"
        assert admin.execute(may_attach, [urlsplit(app).username]).fetchone() == (False,)
