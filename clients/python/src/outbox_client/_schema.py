"""The schema's name, and the SQL that installs and upgrades it."""

import os
import re
from importlib.resources import files

_FOLDER = files("outbox_client") / "schema"
_MIGRATIONS = {int(file.name[1:].partition("__")[0]): file for file in (_FOLDER / "migrations").iterdir() if file.name.endswith(".sql")}
_OLDEST_UPGRADABLE = 15

SCHEMA_VERSION = max(_MIGRATIONS)

# The project's SQL writes the schema only as `outbox.object` and `SCHEMA [IF NOT EXISTS] outbox`.
_SCHEMA_IN_SQL = re.compile(r"(?<![\w.])outbox(?=\.)|(?<=SCHEMA )outbox|(?<=SCHEMA IF NOT EXISTS )outbox")


def schema_name(given: str | None) -> str:
    """Returns the given name, or else OUTBOX_SCHEMA, or else `outbox`. An empty variable counts as unset."""
    name = (os.environ.get("OUTBOX_SCHEMA") or "outbox") if given is None else given
    # The name also stands in literals and comments, where quoting does not help.
    if not 1 <= len(name.encode()) <= 63 or re.search(r"['\x00-\x1f\x7f-\x9f]", name):
        raise ValueError("a schema's name has 1 to 63 bytes, and no single quotes or control characters")
    return name


def quoted(schema: str) -> str:
    return '"' + schema.replace('"', '""') + '"'


def both_grants(role: str, schema: str) -> str:
    """The role says what a login may do, and USAGE on the schema says in which outbox."""
    name = schema if re.fullmatch(r"[a-z_][a-z0-9_]*", schema) else quoted(schema)
    return f"GRANT {role} TO your_login; GRANT USAGE ON SCHEMA {name} TO your_login"


def render(sql: str, schema: str) -> str:
    """Puts the schema's quoted name in place of `outbox`."""
    return _SCHEMA_IN_SQL.sub(lambda _: quoted(schema), sql)


def install_sql(*, schema: str | None = None) -> str:
    """Returns one statement that installs the outbox. Run it without parameters.

    It does nothing if the outbox is up to date, and repairs a schema that was renamed or copied.
    """
    return render((_FOLDER / "install.sql").read_text("utf-8"), schema_name(schema))


def upgrade_sql(from_version: int, *, schema: str | None = None) -> list[str]:
    """Returns one statement for each later schema version. Each does nothing if it has been applied."""
    if from_version < _OLDEST_UPGRADABLE:
        raise ValueError(f"an outbox older than schema version {_OLDEST_UPGRADABLE} needs the program: outbox migrate")
    name, versions = schema_name(schema), range(from_version + 1, SCHEMA_VERSION + 1)
    return [render(_MIGRATIONS[version].read_text("utf-8"), name) for version in versions]


def roles_sql() -> str:
    """Returns the statement that creates the four roles, for an administrator to run if the outbox's owner may not."""
    return (_FOLDER / "roles.sql").read_text("utf-8")


def table_names() -> set[str]:
    return set(re.findall(r"CREATE TABLE (?:IF NOT EXISTS )?outbox\.(\w+)", (_FOLDER / "install.sql").read_text("utf-8")))
