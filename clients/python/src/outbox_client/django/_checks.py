"""The system checks."""

import os
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from difflib import get_close_matches
from importlib.util import find_spec
from typing import Any

from django.conf import settings
from django.core.checks import CheckMessage, Error, Warning
from django.db import connections, router
from django.db.backends.base.base import BaseDatabaseWrapper

from .._errors import SetupError
from .._schema import SCHEMA_VERSION, both_grants, schema_name
from .._source import NAME_RULE, source_name
from . import _database, _settings

_APP = _database.APP
_SETTINGS = ("OUTBOX_SCHEMA", "OUTBOX_SOURCE", "OUTBOX_WAKE_QUEUE_URL")
_SIMILARITY = 0.82  # OUTBOX_WAKE_URL is a near miss, but OUTBOX_CACHE is not.


def check_settings(**_: Any) -> list[CheckMessage]:
    found: list[CheckMessage] = []
    if not any(connection.vendor == "postgresql" for connection in connections.all()):
        found.append(Warning("DATABASES has no PostgreSQL database, so the outbox can't be used.", id=f"{_APP}.W005"))
    found += _invalid_schema()
    source = _settings.source_setting()
    if source and not callable(source) and source_name(source) is None:
        found.append(Warning(f"OUTBOX_SOURCE is invalid, so no wakes are sent: {NAME_RULE}.", id=f"{_APP}.W004"))
    url = _settings.wake_queue_url()
    if url and not url.startswith(("https://", "http://")):
        found.append(Error("OUTBOX_WAKE_QUEUE_URL is not a URL.", hint="Use the stack's output WakeQueueUrl.", id=f"{_APP}.E003"))
    if url and find_spec("boto3") is None:
        found.append(Error("OUTBOX_WAKE_QUEUE_URL is set, but boto3 is not installed.", hint="pip install boto3", id=f"{_APP}.E004"))
    return found + _misspelt_settings()


def _invalid_schema() -> list[Error]:
    """A function is not called here, because it may need a current tenant."""
    try:
        if not callable(schema := _settings.schema_setting()):
            schema_name(schema)
    except ValueError as error:
        return [Error(f"OUTBOX_SCHEMA is invalid: {error}.", id=f"{_APP}.E002")]
    return []


def _misspelt_settings() -> list[Warning]:
    """If our setting is set too, a similar name is probably the project's own."""
    unset = [name for name in _SETTINGS if not hasattr(settings, name) and name not in os.environ]
    return [
        Warning(f"The outbox does not read the setting {given}.", hint=f"Did you mean {meant}?", id=f"{_APP}.W003")
        for given in dir(settings)
        for meant in get_close_matches(given, unset, n=1, cutoff=_SIMILARITY)
    ]


def check_database(*, databases: Sequence[str] | None = None, **_: Any) -> list[CheckMessage]:
    """These are only warnings, because `migrate` runs them first and would stop at an error."""
    if _invalid_schema():
        return []  # check_settings reports it.
    chosen = [connections[alias] for alias in databases or () if router.allow_migrate(alias, _APP)]
    found: list[CheckMessage] = []
    for connection in chosen:
        if connection.vendor == "postgresql":
            with _closing_what_opens(connection):
                if warning := _problem_of(connection):
                    found.append(warning)
    return found


@contextmanager
def _closing_what_opens(connection: Any) -> Generator[None]:
    """`test --parallel` forks right after the checks. Its workers would share an open connection or pool, and so one database."""
    pool = getattr(connection, "pool", None)  # Only Postgres's backend has one.
    opens_connection, opens_pool = connection.connection is None, getattr(pool, "closed", False)
    try:
        yield
    finally:
        if opens_connection:
            connection.close()
            if opens_pool:
                connection.close_pool()


def _problem_of(connection: BaseDatabaseWrapper) -> Warning | None:
    where = f"the database {connection.alias!r}"
    access = _database.access(connection)
    if access == "stranger":
        grants = both_grants("outbox_producer", _settings.schema(connection.alias))
        return Warning(f"The login may not use the outbox in {where}.", hint=grants, id=f"{_APP}.W001")
    try:
        is_behind = access == "missing" or _database.version(connection) < SCHEMA_VERSION
    except SetupError as error:
        return Warning(f"The outbox in {where} can't be used.", hint=str(error), id=f"{_APP}.W002")
    if is_behind and _database.is_migrated(connection):
        return Warning(
            f"The outbox in {where} is missing or too old, although its migrations are recorded.",
            hint=(
                f"Check OUTBOX_SCHEMA. To install it again, run `manage.py migrate {_APP} zero`, and then `manage.py migrate`. "
                "This deletes no message: the first command only marks the migrations as not applied."
            ),
            id=f"{_APP}.W002",
        )
    return None
