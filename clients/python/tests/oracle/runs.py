"""Runs a random handler with or without an inbox, and records what it reads and what it leaves."""

import asyncio
from contextlib import nullcontext, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from sqlalchemy import func, select, text
from sqlalchemy.exc import DBAPIError, IntegrityError
from sqlmodel import Field, SQLModel

from outbox_client import AsyncInbox, AsyncOutbox, Inbox, Outbox
from outbox_client._coroutines import resolved, run_now

from ..clients import Undo, wait
from ..inbox.libraries import FAILS, entered, new_record
from .handlers import Job, Step
from .setups import Setup


class Note(SQLModel, table=True):
    name: str = Field(primary_key=True)


class Counter(SQLModel, table=True):
    depth: int = Field(primary_key=True)
    value: int


@dataclass
class Outcome:
    error: Exception | None = None
    unplanned_errors: list[BaseException] = field(default_factory=list)  # Of parallel tasks. The first one fails the handler.
    rows: set[str] = field(default_factory=set)
    n_credits: int = 0
    rows_read: dict[Step, set[str]] = field(default_factory=dict)
    tenants_read: dict[Step, str] = field(default_factory=dict)


def is_planned(error: BaseException) -> bool:
    return isinstance(error, Undo) or (isinstance(error, DBAPIError) and "division by zero" in str(error))


class Run:
    def __init__(self, setup: Setup, *, has_inbox: bool) -> None:
        self._setup, self._has_inbox = setup, has_inbox
        self._outbox = AsyncOutbox() if setup.is_async else Outbox()
        self._outcome = Outcome()

    def handle(self, handler: Job) -> Outcome:
        delivery = self._with_inbox(handler) if self._has_inbox else self._without_inbox(handler)
        try:
            with self._setup.new_scope():
                (wait if self._setup.is_async else run_now)(delivery)
        except Exception as error:
            if not self._has_inbox and not is_planned(error):
                raise
            self._outcome.error = error
        return self._outcome

    async def _with_inbox(self, handler: Job) -> None:
        sessions, steps = self._setup.sessions, partial(self._steps, handler)
        if self._setup.is_async:
            await AsyncInbox(sessions, "oracle", keep=None).handle(new_record(), lambda session, _: steps(session))
        else:
            Inbox(sessions, "oracle", keep=None).handle(new_record(), lambda session, _: run_now(steps(session)))

    async def _without_inbox(self, handler: Job) -> None:
        async with entered(self._setup.sessions()) as session:
            await self._steps(handler, session)
            await resolved(session.commit())

    async def _start(self, jobs: list[Job]) -> None:
        """The caller catches the errors that its jobs raise on purpose."""
        if self._setup.is_async:
            errors = await asyncio.gather(*map(self._job, jobs), return_exceptions=True)
            if unplanned := [error for error in errors if error and not is_planned(error)]:
                self._outcome.unplanned_errors += unplanned
                raise unplanned[0]
            return
        (job,) = jobs
        try:
            with self._setup.new_scope():
                await self._job(job)
        except Exception as error:
            if not is_planned(error):
                raise

    async def _job(self, job: Job) -> None:
        session = self._setup.sessions()
        try:
            async with entered(session if job.cleanup == "with" else nullcontext()):
                await self._steps(job, session)
        finally:
            # Without an inbox, the garbage collector would end a forgotten session some time, and release its locks.
            if self._setup.is_async and (job.cleanup == "remove" or not self._has_inbox):
                await self._setup.sessions.remove()

    async def _steps(self, job: Job, session: Any) -> None:
        for step in job.steps:
            await self._step(step, session)

    async def _step(self, step: Step, session: Any) -> None:
        async def query(statement: Any) -> Any:
            method = session.exec if hasattr(session, "exec") else session.execute
            return await resolved(method(text(statement) if isinstance(statement, str) else statement))

        async def read_tenant() -> None:
            self._outcome.tenants_read[step] = (await query("SELECT tenant FROM visible")).scalar() or ""

        name = step.name
        match step.action:
            case "start":
                await self._start(step.jobs)
            case "add":
                session.add(Note(name=name))
            case "add and flush":
                session.add(Note(name=name))
                await resolved(session.flush())
            case "insert":
                await query(f"INSERT INTO note VALUES ('{name}')")
            case "enqueue":
                await resolved(self._outbox.enqueue(session, "orders", name, {}))
            case "credit":  # Each depth has its own counter, or a job would wait for its caller's lock forever.
                counter = (await query(select(Counter).filter_by(depth=name.count(".") - 1).with_for_update())).scalar_one()
                counter.value += 1
                session.add(Note(name=name))
            case "savepoint":
                async with entered(session.begin_nested()):
                    session.add(Note(name=name))
            case "savepoint that fails":
                with suppress(Undo):
                    async with entered(session.begin_nested()):
                        await query(f"INSERT INTO note VALUES ('{name}')")
                        await _catching_planned(query(FAILS))
                        raise Undo
            case "COPY":
                await self._setup.copy(session, name)
            case "function":
                await query(f"SELECT add_note('{name}')")
            case "enqueue in SQL":
                await query(f"SELECT outbox.enqueue('orders', '{name}', '{{}}')")
            case "function in a query":
                await query(f"SELECT add_note('{name}') FROM generate_series(1, 1)")
            case "read":
                self._outcome.rows_read[step] = set((await query("SELECT name FROM note")).scalars())
            case "stream":
                self._outcome.rows_read[step] = {name async for (name,) in await session.stream(text("SELECT name FROM note"))}
            case "SET":
                await query(f"SET LOCAL app.tenant = '{name}'")
                await read_tenant()
            case "set_config":
                await query(select(func.set_config("app.tenant", name, True)))
                await read_tenant()
            case "read tenant":
                await read_tenant()
            case "read the clock":
                await query(select(func.now()))
            case "count":
                await query(select(func.count()).select_from(Note))
            case "set timeout":
                await query("SET LOCAL statement_timeout = '1min'")
            case "conflict":
                session.add(Counter(depth=-1, value=-1))
                with suppress(IntegrityError):
                    await resolved(session.flush())
                await resolved(session.rollback())
            case "raise":
                raise Undo
            case "fail":
                await query(FAILS)
            case "ignore an error":
                await _catching_planned(query(FAILS))
            case "commit" | "rollback" | "close":
                await resolved(getattr(session, step.action)())
            case _:
                raise AssertionError(step.action)


async def _catching_planned(statement: Any) -> None:
    try:
        await statement
    except DBAPIError as error:
        if not is_planned(error):
            raise
