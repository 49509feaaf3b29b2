"""Each supported library behind one blocking interface, so that one suite tests them all."""

import asyncio
import inspect
import uuid
from collections.abc import Callable, Generator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from typing import Any

import asyncpg
import django.db
import psycopg
import psycopg2
import psycopg2.extras
import sqlalchemy
from django.test import override_settings
from psycopg.conninfo import conninfo_to_dict
from psycopg.rows import dict_row
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

import outbox_client.django
import outbox_client.django.testing
from outbox_client import AsyncOutbox, Outbox, testing
from outbox_client.testing import aio

_loop = asyncio.new_event_loop()


def wait(result: Any) -> Any:
    return _loop.run_until_complete(result) if inspect.isawaitable(result) else result


@contextmanager
def entered(block: Any) -> Generator[Any]:
    """Enters a sync or an async context manager."""
    if not hasattr(block, "__aenter__"):
        with block as value:
            yield value
        return
    value = wait(block.__aenter__())
    try:
        yield value
    except BaseException as error:
        if not wait(block.__aexit__(type(error), error, error.__traceback__)):
            raise
    else:
        wait(block.__aexit__(None, None, None))


class Client:
    """A driver's connection in autocommit mode. The other libraries override what differs."""

    is_asyncpg = False

    def __init__(self, connection: Any, *, is_async: bool) -> None:
        self.connection = connection
        self.is_async = is_async
        self.outbox: Any = AsyncOutbox() if is_async else Outbox()

    @contextmanager
    def configured(self, **settings: Any) -> Generator[None]:
        before, self.outbox = self.outbox, type(self.outbox)(**settings)
        try:
            yield
        finally:
            self.outbox = before

    def call(self, method: str, *args: Any, **kwargs: Any) -> Any:
        return wait(getattr(self.outbox, method)(self.connection, *args, **kwargs))

    def helper(self, function: str, *args: Any, **kwargs: Any) -> Any:
        return wait(getattr(aio if self.is_async else testing, function)(self.connection, *args, **kwargs))

    def execute(self, sql: str) -> None:
        wait((self.connection if hasattr(self.connection, "execute") else self.connection.cursor()).execute(sql))

    def transaction(self) -> AbstractContextManager[Any]:
        return entered(self.outbox.transaction(self.connection))

    def savepoint(self) -> AbstractContextManager[Any]:
        return self.transaction()

    @contextmanager
    def autocommit(self) -> Generator[None]:
        yield

    def close(self) -> None:
        wait(self.connection.close())


class SqlAlchemyClient(Client):
    def __init__(self, url: str, is_pooled: bool, *, driver: str, is_async: bool, is_session: bool) -> None:
        arguments: dict[str, Any] = {}
        if is_pooled and driver == "psycopg":
            arguments = {"prepare_threshold": None}
        if is_pooled and driver == "asyncpg":
            arguments = {"statement_cache_size": 0, "prepared_statement_cache_size": 0, "prepared_statement_name_func": _unique_name}
        create: Any = create_async_engine if is_async else sqlalchemy.create_engine
        self.engine = create(sqlalchemy.make_url(url).set(drivername=f"postgresql+{driver}"), connect_args=arguments)
        self.is_async, self.is_session, self.is_asyncpg = is_async, is_session, driver == "asyncpg"
        super().__init__(self._open(self.engine), is_async=is_async)

    def _open(self, engine: Any) -> Any:
        if self.is_session:
            return AsyncSession(engine) if self.is_async else Session(engine)
        return wait(engine.connect())

    def execute(self, sql: str) -> None:
        wait(self.connection.execute(sqlalchemy.text(sql)))

    def transaction(self) -> AbstractContextManager[Any]:
        return entered(self.connection.begin())

    def savepoint(self) -> AbstractContextManager[Any]:
        return entered(self.connection.begin_nested())

    @contextmanager
    def autocommit(self) -> Generator[None]:
        before, self.connection = self.connection, self._open(self.engine.execution_options(isolation_level="AUTOCOMMIT"))
        try:
            with self.transaction():  # SQLAlchemy sends no BEGIN for it.
                yield
        finally:
            wait(self.connection.close())
            self.connection = before

    def close(self) -> None:
        super().close()
        wait(self.engine.dispose())


def _unique_name() -> str:
    return f"s{uuid.uuid4().hex}"


class DjangoClient(Client):
    def __init__(self, url: str, is_pooled: bool) -> None:
        options = conninfo_to_dict(url)
        database = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname"), "OPTIONS": options}
        self.alias = _unique_name()
        django.db.connections.settings[self.alias] = django.db.connections.configure_settings({"default": database})["default"]
        super().__init__(django.db.connections[self.alias], is_async=False)

    @contextmanager
    def configured(self, **settings: Any) -> Generator[None]:
        with override_settings(**{f"OUTBOX_{name.upper()}": value for name, value in settings.items()}):
            yield

    def call(self, method: str, *args: Any, **kwargs: Any) -> Any:
        return getattr(outbox_client.django, method)(*args, using=self.alias, **kwargs)

    def helper(self, function: str, *args: Any, **kwargs: Any) -> Any:
        return getattr(outbox_client.django.testing, function)(*args, using=self.alias, **kwargs)

    def transaction(self) -> AbstractContextManager[Any]:
        return django.db.transaction.atomic(using=self.alias)

    def close(self) -> None:
        super().close()
        del django.db.connections[self.alias]
        del django.db.connections.settings[self.alias]


# The drivers return rows as dicts, as many applications set them up to.
def _psycopg(url: str, is_pooled: bool, *, is_async: bool) -> Client:
    connect: Any = psycopg.AsyncConnection.connect if is_async else psycopg.connect
    return Client(wait(connect(url, autocommit=True, row_factory=dict_row, prepare_threshold=None if is_pooled else 5)), is_async=is_async)


def _psycopg2(url: str, is_pooled: bool) -> Client:
    connection = psycopg2.connect(url, cursor_factory=psycopg2.extras.RealDictCursor)
    connection.autocommit = True
    return Client(connection, is_async=False)


def _asyncpg(url: str, is_pooled: bool) -> Client:
    client = Client(wait(asyncpg.connect(url, statement_cache_size=0 if is_pooled else 100)), is_async=True)
    client.is_asyncpg = True
    return client


# Each takes the URL, and whether it leads through a transaction pooler.
CLIENTS: dict[str, Callable[[str, bool], Client]] = {
    "psycopg": partial(_psycopg, is_async=False),
    "psycopg_async": partial(_psycopg, is_async=True),
    "psycopg2": _psycopg2,
    "asyncpg": _asyncpg,
    "sqlalchemy_session": partial(SqlAlchemyClient, driver="psycopg", is_async=False, is_session=True),
    "sqlalchemy_connection": partial(SqlAlchemyClient, driver="psycopg2", is_async=False, is_session=False),
    "sqlalchemy_async_session": partial(SqlAlchemyClient, driver="asyncpg", is_async=True, is_session=True),
    "sqlalchemy_async_connection": partial(SqlAlchemyClient, driver="psycopg", is_async=True, is_session=False),
    "django": DjangoClient,
}


class Undo(Exception):
    """Raised to roll a block back."""
