"""An inbox's transaction on SQLAlchemy. The inbox holds the connection, and the handler gets a session inside it."""

from collections.abc import AsyncGenerator, Callable
from contextlib import AbstractContextManager, asynccontextmanager, nullcontext, suppress
from copy import copy
from typing import Any

from sqlalchemy import Connection, Engine, Transaction
from sqlalchemy.exc import PendingRollbackError, UnboundExecutionError

from .._adapters.base import Adapter
from .._adapters.sqlalchemy_transactions import restore_tasks, top_of
from .._calls import Call
from .._errors import NotCommitted, SetupError
from .._handling import being_handled
from .._statements import plain_sql, statement
from .database import ABORTED, ENDED, OUTER_TRANSACTION, Checkout, Database, Work, allow_commit, explaining_failed_check
from .sqlalchemy_inner import InnerSessions
from .sqlalchemy_scoped import HandlerRegistry
from .sqlalchemy_session import HandlerSession, handler_session_class, style_of


class Sessions(Database):
    """A sessionmaker or a scoped session, sync or async. It is read for each message, because a test may configure it anew."""

    def __init__(self, given: Any, schema: str, *, is_async: bool) -> None:
        self.is_async = is_async
        self._schema = schema
        self._factory = getattr(given, "session_factory", given)
        if not hasattr(self._factory, "class_"):
            raise TypeError(f"pass sessionmaker(engine) or async_sessionmaker(engine), not a {type(self._factory).__name__}")
        self.require_kind(is_async=hasattr(self._factory.class_, "sync_session_class"))
        self._registry = HandlerRegistry.of(given) if hasattr(given, "registry") else None

    async def check_out(self, timeout: float | None) -> Checkout:
        checkout = _SessionCheckout(self._new_session(), self._registry, self._schema)
        await checkout.connect()
        return checkout

    def n_idle(self) -> int:
        return int(getattr(self._new_session().get_bind().engine.pool, "checkedin", lambda: 0)())

    def _new_session(self) -> Any:
        if self.is_async:
            own = self._factory.kw.get("sync_session_class") or self._factory.class_.sync_session_class
            return self._factory(sync_session_class=handler_session_class(own))
        factory = copy(self._factory)
        factory.class_ = handler_session_class(factory.class_)
        return factory()


class _SessionCheckout(Checkout):
    connection: Connection
    _inner: InnerSessions | None = None  # Only with a scoped session

    def __init__(self, session: Any, registry: HandlerRegistry | None, schema: str) -> None:
        self.schema = schema
        self._given = session
        self._session: HandlerSession = getattr(session, "sync_session", session)
        self._registry = registry
        try:
            self._bind = self._session.get_bind()
        except UnboundExecutionError:
            raise SetupError("the sessionmaker needs bind=, with the engine of the inbox's database") from None
        if self._bind.dialect.name != "postgresql":
            raise SetupError(f"the inbox needs PostgreSQL, but this database is {self._bind.dialect.name}")

    async def connect(self) -> None:
        self.connection = await self._call(self._bind.connect) if isinstance(self._bind, Engine) else self._bind
        self.driver_connection = await self._call(lambda: self.connection.connection.driver_connection)

    @asynccontextmanager
    async def transaction(self) -> AsyncGenerator[None]:
        self._transaction = await self._call(self._begin)
        is_committed = False
        try:
            yield
        except BaseException:
            await self._call(self._roll_back)
            raise
        else:
            await self._call(self._transaction.commit)
            is_committed = True
        finally:
            if self._inner:
                self._inner.end(is_committed=is_committed)

    async def run[T](self, call: Call[T]) -> T:
        sql, values = statement(call.name, call.make_arguments(), self.schema, style_of(self.connection))
        with Adapter(self.connection).translating_errors(call, self.schema):
            return call.result(await self._call(lambda: self.connection.exec_driver_sql(sql, tuple(values)).scalar()))

    async def execute(self, sql: str) -> None:
        await self._call(lambda: self.connection.exec_driver_sql(sql))

    async def finish(self, work: Work) -> None:
        self._session.join_inbox(self.connection)
        if self._registry:
            self._inner = InnerSessions(self.connection, self._session)
        with self._as_scoped_session():
            await work(self._given)
        with self._as_scoped_session():  # For the commit's listeners. Tasks that the handler has started are left out.
            await self._call(self._check)

    def is_lost(self) -> bool:
        return self.connection.invalidated

    async def release(self, *, discard: bool) -> None:
        if isinstance(self._bind, Engine):
            if discard:
                await self._call(self.connection.invalidate)
            await self._call(self.connection.close)

    async def _call[T](self, function: Callable[[], T]) -> T:
        """An async session wraps sync objects, which work only in `run_sync`."""
        result: T = function() if self._given is self._session else await self._given.run_sync(lambda _: function())
        return result

    def _begin(self) -> Transaction:
        if getattr(self.connection.connection.dbapi_connection, "autocommit", False):
            raise SetupError("the inbox needs an engine whose isolation level is not AUTOCOMMIT")
        if not self.connection.in_transaction():
            return self.connection.begin()
        # SQLAlchemy's recipe for test suites has this mode.
        if isinstance(self._bind, Engine) or self._session.join_transaction_mode != "create_savepoint":
            raise SetupError(f'{OUTER_TRANSACTION}; if it is a test\'s, give the sessionmaker join_transaction_mode="create_savepoint"')
        self.is_in_test = True
        return self.connection.begin_nested()

    def _check(self) -> None:
        if not self._transaction.is_active:
            raise NotCommitted(ENDED)
        with explaining_failed_check():
            try:
                if self._inner:
                    self._inner.commit()
                else:
                    self._session.commit_to_inbox()
            except PendingRollbackError:  # The handler caught the error of a flush.
                raise NotCommitted(ABORTED) from None
            self._session.leave_inbox()
            if handling := being_handled.get():
                handling.check()
                restore_tasks(self.connection, handling.tasks_of_commits)
            if level := top_of(self.connection):
                level.check_complete()
                level.root().check_complete()
            driver = self.driver_connection
            prepares_all = getattr(driver, "prepare_threshold", None) == 0  # Two statements can't be prepared.
            self.connection.exec_driver_sql(plain_sql("allow_commit") if self.is_in_test or prepares_all else allow_commit(driver))

    def _roll_back(self) -> None:
        """Raises nothing, because that would hide the handler's error."""
        if self._inner:
            with suppress(Exception):
                self._inner.roll_back()
        with suppress(Exception):  # The session's savepoint may have gone with its transaction.
            self._session.leave_inbox()
        try:
            if self.is_in_test:
                while self._transaction.is_active and (savepoint := self.connection.get_nested_transaction()):
                    savepoint.rollback()
            else:
                self.connection.rollback()
        except Exception:
            self.connection.invalidate()

    def _as_scoped_session(self) -> AbstractContextManager[None]:
        return self._registry.lending(self._given, self._inner) if self._registry and self._inner else nullcontext()
