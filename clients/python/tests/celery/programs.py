"""Random programs that change rows and send tasks, and an interpreter for each library that records what became of their transactions."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from random import Random
from typing import Any
from unittest.mock import patch

from celery import Celery
from django.db import DatabaseError, connections, transaction
from kombu.transport.virtual import Channel
from sqlalchemy import exc, text

from ..clients import Undo
from ..programs import Step, inside, resolved
from .models import Order
from .tasks import do_nothing

_COMMON = ["delay"] * 4 + ["write", "write", "read", "block", "block", "raise"]
DJANGO = [*_COMMON, "other block", "other write", "on_commit", "other on_commit", "swallow"]
CONNECTION = [*_COMMON, "lock", "function", "commit", "commit", "rollback", "close", "swallow"]
SESSION = [*CONNECTION, "add", "assign", "second session"]


def random_steps(random: Random, kinds: list[str], depth: int = 0) -> list[Step]:
    allowed = [kind for kind in kinds if (kind not in ("commit", "rollback", "close") if depth else kind != "raise")]
    chosen = random.choices(allowed if depth < 3 else ["delay"], k=random.randint(1, 4) if depth else 10)
    return [(kind, random_steps(random, kinds, depth + 1) if kind.endswith(("block", "session")) else []) for kind in chosen]


@dataclass
class Level:
    """A transaction or a savepoint."""

    end: str = "committed"
    rows: list[int] = field(default_factory=list)


@dataclass
class Sent:
    name: str
    levels: list[Level]
    data: list[int]  # The rows that its transaction had written
    is_chosen: bool
    published: list[object] = field(compare=False)  # What went to the broker during the call


def _comparable(message: dict[str, Any]) -> object:
    return message | {"properties": message["properties"] | {"delivery_tag": "random", "reply_to": "one for each app"}}


class Run:
    """Each task is sent from a line of its own, in a file with the task's name."""

    def __init__(self, app: Celery, name: str) -> None:
        self.app, self.name = app, name
        self.sent: list[Sent] = []
        self.errors: list[str] = []
        self.n_rows = 0

    def delay(self, levels: list[Level]) -> None:
        name = f"<{self.name} {len(self.sent)}>"
        random = Random(name)
        is_chosen, call = random.random() < 0.5, random.choice(["app.send_task(name, ", "task.apply_async(", "task.s().apply_async("])
        task = self.app.task(name=name, shared=False, **({"use_outbox": True} if is_chosen else {}))(do_nothing)
        with patch.object(Channel, "basic_publish", autospec=True, side_effect=Channel.basic_publish) as publish:
            eval(compile(f"{call}task_id=name)", name, "eval"), {"app": self.app, "name": name, "task": task})
        published = [_comparable(it.args[1]) for it in publish.call_args_list if type(it.args[0]).__module__.startswith("kombu.")]
        self.sent.append(Sent(name, list(levels), [row for level in levels for row in level.rows], is_chosen, published))

    def new_row(self, levels: list[Level]) -> int:
        self.n_rows += 1
        for level in levels[-1:]:
            level.rows.append(self.n_rows)
        return self.n_rows

    async def steps(self, steps: list[Step]) -> None:
        for kind, inner in steps:
            await self.step(kind, inner)

    async def step(self, kind: str, inner: list[Step]) -> None:
        raise NotImplementedError

    async def program(self, steps: list[Step]) -> None:
        for step in steps:
            try:
                await self.steps([step])
            except Exception as error:
                self.errors.append(type(error).__name__)
                await self.recover()

    async def recover(self) -> None: ...


class DjangoRun(Run):
    """The outbox is in the first database."""

    def __init__(self, app: Celery, name: str, aliases: list[str]) -> None:
        super().__init__(app, name)
        self._aliases = aliases
        self._levels: dict[str, list[Level]] = {alias: [] for alias in aliases}

    async def step(self, kind: str, inner: list[Step]) -> None:
        alias = self._aliases[kind.startswith("other ")]
        levels = self._levels[alias]
        match kind.removeprefix("other "):
            case "delay":
                self.delay(self._levels[self._aliases[0]] or self._levels[self._aliases[1]])
            case "on_commit":
                transaction.on_commit(self._after_commit, using=alias)
            case "write":
                connections[alias].cursor().execute(f"INSERT INTO celery_order (part_of) VALUES ({self.new_row(levels)})")
            case "read":
                connections[alias].cursor().execute("SELECT 1")
            case "swallow":
                for level in levels[-1:]:
                    level.end = "rolled back"
                with suppress(DatabaseError):
                    connections[alias].cursor().execute("SELECT 1 / 0")
            case "raise":
                raise Undo
            case "block":
                with suppress(Undo):
                    await self._block(alias, inner)

    def _after_commit(self) -> None:
        self.delay(self._levels[self._aliases[0]])

    async def _block(self, alias: str, steps: list[Step]) -> None:
        levels = self._levels[alias]
        with transaction.atomic(alias):
            levels.append(level := Level())
            try:
                await self.steps(steps)
            except Exception:
                level.end = "rolled back"
                raise
            finally:
                levels.pop()


class SqlAlchemyRun(Run):
    def __init__(self, app: Celery, name: str, connect: Callable[[], Any], owner: Any) -> None:
        super().__init__(app, name)
        self._connect, self._owner = connect, owner
        self._levels = [Level()]

    def _has_begun(self) -> bool:
        return bool(self._owner.in_transaction())

    async def _execute(self, sql: str) -> None:
        await resolved(self._owner.execute(text(sql)))

    async def _end(self, method: str, end: str) -> None:
        level, self._levels = self._levels[0], [Level()]
        if level.end == "committed":
            level.end = end
        await resolved(getattr(self._owner, method)())

    async def recover(self) -> None:
        await self._end("rollback", "rolled back")

    async def close(self) -> None:
        await self._end("close", "closed")

    async def step(self, kind: str, inner: list[Step]) -> None:
        match kind:
            case "delay":
                self.delay(self._levels if self._has_begun() else [])
            case "write":
                await self._execute(f"INSERT INTO celery_order (part_of) VALUES ({self.new_row(self._levels)})")
            case "function":
                await self._execute(f"SELECT celery_write({self.new_row(self._levels)})")
            case "add":
                self._owner.add(Order(part_of=self.new_row(self._levels)))
            case "assign":
                order = await resolved(self._owner.get(Order, 0, populate_existing=True))
                order.part_of = order.part_of
                self._assigned = order
            case "read" | "lock":
                await self._execute("SELECT id FROM celery_order WHERE id = 0" + " FOR UPDATE SKIP LOCKED" * (kind == "lock"))
            case "swallow":
                self._levels[-1].end = "rolled back"
                with suppress(exc.DBAPIError):
                    await self._execute("SELECT 1 / 0")
            case "raise":
                raise Undo
            case "block":
                with suppress(Undo):
                    await self._block(inner)
            case "second session":
                async with inside(self._connect()) as second:
                    await resolved(second.execute(text("SELECT 1")))
                    await self.steps(inner)
            case "commit" | "rollback":
                await self._end(kind, "committed" if kind == "commit" else "rolled back")
            case "close":
                await self.close()
                self._owner = await resolved(self._connect())

    async def _block(self, steps: list[Step]) -> None:
        is_nested = self._has_begun()
        if is_nested:
            self._levels.append(Level())
        level = self._levels[-1]
        try:
            async with inside(self._owner.begin_nested() if is_nested else self._owner.begin()):
                await self.steps(steps)
        except Exception:
            level.end = "rolled back"
            raise
        finally:
            self._levels = self._levels[:-1] or [Level()]
