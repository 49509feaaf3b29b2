"""Random programs that change rows and send tasks, and an interpreter for each library that records what became of their transactions."""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import dataclass, field
from random import Random
from typing import Any
from unittest.mock import patch

from celery import Celery
from django.db import DatabaseError, connections, transaction
from kombu.transport.virtual import Channel
from sqlalchemy import exc, text

from outbox_client import NotCommitted, NotInTransaction
from outbox_client.celery import tasks_in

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
    is_chosen: bool
    is_refused: bool
    may_be_refused: bool
    is_as_plain: bool  # During the call, the broker got what plain Celery sends.


def _comparable(message: dict[str, Any]) -> object:
    return message | {"properties": message["properties"] | {"delivery_tag": "random", "reply_to": "one for each app"}}


class Run:
    def __init__(self, app: Celery, name: str) -> None:
        self.app, self.name = app, name
        self.sent: list[Sent] = []
        self.n_rows = 0
        self._plain_app = Celery(broker="memory://", set_as_current=False, task_default_queue=app.conf.task_default_queue)

    def delay(self, levels: list[Level], block: AbstractContextManager[None] | None = None, *, can_join: bool = True) -> None:
        """`block` goes around a task that is chosen."""
        name = f"<{self.name} {len(self.sent)}>"
        random = Random(name)
        is_chosen, call = random.random() < 0.7, random.choice(["app.send_task(name, ", "task.apply_async(", "task.s().apply_async("])

        def published_by(app: Celery) -> list[object]:
            task = app.task(name=name, shared=False, **({"use_outbox": True} if is_chosen else {}))(do_nothing)
            with patch.object(Channel, "basic_publish", autospec=True, side_effect=Channel.basic_publish) as publish:
                eval(f"{call}task_id=name)", {"app": app, "name": name, "task": task})
            return [_comparable(it.args[1]) for it in publish.call_args_list if type(it.args[0]).__module__.startswith("kombu.")]

        published = None
        with suppress(NotInTransaction), (is_chosen and block) or nullcontext():
            published = published_by(self.app)
        may_be_refused = not can_join or any(level.end == "rolled back" for level in levels)
        is_as_plain = not is_chosen and published == published_by(self._plain_app)
        self.sent.append(Sent(name, list(levels), is_chosen, published is None, may_be_refused, is_as_plain))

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
            except Undo, DatabaseError, exc.SQLAlchemyError:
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
                self._delay_now()
            case "on_commit":
                transaction.on_commit(self._after_commit if levels else self._delay_now, using=alias)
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

    def _delay_now(self) -> None:
        own, other = self._levels.values()
        self.delay(own or other, can_join=bool(own or not other))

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
        self._has_committed = False
        self._rows_of_functions: set[int] = set()

    def _may_follow_commit(self) -> bool:
        """A session refuses such a task. It may not know that a function has written since."""
        rows = {row for level in self._levels for row in level.rows}
        return hasattr(self._owner, "add") and self._has_committed and rows <= self._rows_of_functions

    def _has_begun(self) -> bool:
        return bool(self._owner.in_transaction())

    async def _execute(self, sql: str) -> None:
        await resolved(self._owner.execute(text(sql)))

    async def _end(self, method: str, end: str) -> None:
        level, self._levels = self._levels[0], [Level()]
        if level.end == "committed":
            level.end = end
        self._has_committed = method == "commit" or (self._has_committed and self._rows_of_functions.issuperset(level.rows))
        await resolved(getattr(self._owner, method)())

    async def recover(self) -> None:
        await self._end("rollback", "rolled back")

    async def close(self) -> None:
        rows = set(self._levels[0].rows)
        try:
            await self._end("close", "closed")
        except NotCommitted:
            assert rows
            assert rows <= self._rows_of_functions, "only a function's write leaves a doubt"
            await resolved(self._owner.close())

    async def step(self, kind: str, inner: list[Step]) -> None:
        match kind:
            case "delay":
                self.delay(self._levels, tasks_in(self._owner), can_join=not self._may_follow_commit())
            case "write":
                await self._execute(f"INSERT INTO celery_order (part_of) VALUES ({self.new_row(self._levels)})")
            case "function":
                self._rows_of_functions.add(self.n_rows + 1)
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
            if is_nested:
                self._levels[-2].rows += level.rows
            else:
                self._has_committed = True
        except Exception:
            level.end = "rolled back"
            raise
        finally:
            self._levels = self._levels[:-1] or [Level()]
