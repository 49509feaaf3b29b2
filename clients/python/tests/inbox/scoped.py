"""Scoped sessions. Their handlers ignore the session that they get, and use the scoped one, as existing code does."""

import asyncio
from collections.abc import Callable, Coroutine
from functools import partial
from types import SimpleNamespace
from typing import Any

from flask import Flask
from flask_sqlalchemy import SQLAlchemy
from sqlalchemy.ext.asyncio import async_scoped_session
from sqlalchemy.orm import scoped_session

from .libraries import Handler, SqlAlchemy

Job = Callable[[], Coroutine[Any, Any, object]]


class Scoped(SqlAlchemy):
    """It has one scope for each thread."""

    def __init__(self, url: str, is_pooled: bool) -> None:
        super().__init__(url, is_pooled, driver="psycopg")
        self.database = scoped_session(self.database)

    def native(self, handler: Handler) -> Callable[..., Any]:
        return super().native(lambda _, message: handler(self.database, message))

    async def run_job(self, job: Job) -> None:
        """Runs code that has a scope of its own, and removes that scope's session."""
        try:
            await job()
        finally:
            self.database.remove()


class InFlask(Scoped):
    def __init__(self, url: str, is_pooled: bool) -> None:
        super().__init__(url, is_pooled)
        self.app = Flask(__name__)
        self.app.config["SQLALCHEMY_DATABASE_URI"] = url.replace("postgres://", "postgresql://").replace("://", "+psycopg://")
        db = SQLAlchemy(self.app)
        self.database = db.session
        with self.app.app_context():
            self._closers.append(db.engine.dispose)

    def inbox(self, consumer: str = "billing", **options: Any) -> Any:
        def in_app_context(method: Callable[..., Any], *arguments: object, **options: object) -> Any:
            with self.app.app_context():
                return method(*arguments, **options)

        inbox = super().inbox(consumer, **options)
        return SimpleNamespace(handle=partial(in_app_context, inbox.handle), consume=partial(in_app_context, inbox.consume))

    async def run_job(self, job: Job) -> None:
        with self.app.app_context():
            await job()


class ByTask(Scoped):
    def __init__(self, url: str, is_pooled: bool) -> None:
        SqlAlchemy.__init__(self, url, is_pooled, driver="asyncpg", is_async=True)
        self.database = async_scoped_session(self.database, asyncio.current_task)

    async def run_job(self, job: Job) -> None:
        async def in_task() -> None:
            try:
                await job()
            finally:
                await self.database.remove()

        await asyncio.create_task(in_task())


SCOPED: dict[str, Callable[[str, bool], Scoped]] = {"scoped_by_thread": Scoped, "flask": InFlask, "scoped_by_task": ByTask}
