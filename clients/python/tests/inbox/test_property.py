"""Random handlers get parallel copies of each message. An acknowledged message must have the effects of exactly one whole run.

tests/oracle compares what SQLAlchemy's handlers do with a run that has no inbox.
"""

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from dataclasses import dataclass, field
from datetime import timedelta
from functools import partial
from random import Random
from typing import Any

from sqlalchemy import select

from outbox_client import ReceivedMessage
from outbox_client._coroutines import resolved

from ..clients import Undo
from ..proxy import FaultyProxy
from .conftest import WITH_SCOPED, Effects, only
from .libraries import (
    DISCONNECTS,
    FAILS,
    FAILS_AT_COMMIT,
    N_CONNECTIONS,
    WITH_POOLS,
    Library,
    SqlAlchemy,
    entered,
    lambda_context,
    new_record,
)
from .scoped import Scoped

N_MESSAGES = 40
LATE_MILLISECONDS = 50
HARMLESS = ["write", "write", "enqueue", "kept savepoint", "undone savepoint"]
HARMFUL = ["raise", "catch", "run late", "COMMIT", "ROLLBACK", "fail at commit"]
OLD_RECEIVE = ["receive", "receive in SQL"]
JOBS = ["job that commits", "job that commits", "job that reads", "job that rolls back", "job that leaves its work"]
DISCONNECTING = ["disconnect", "disconnect at commit", "lose the commit's answer"]
SQL = {
    "COMMIT": "COMMIT",
    "ROLLBACK": "ROLLBACK",
    "fail at commit": FAILS_AT_COMMIT,
    "disconnect": DISCONNECTS,
    "disconnect at commit": f"DECLARE last CURSOR WITH HOLD FOR {DISCONNECTS}, pg_sleep(10)",
    "lose the commit's answer": FaultyProxy.LOSES_ANSWER_TO_COMMIT,
}


@dataclass
class Run:
    """One delivery, and the effects that its handler means to have."""

    name: str
    record: dict[str, Any]
    steps: list[str]
    meant: list[str] = field(default_factory=list)
    has_returned: bool = False
    is_acknowledged: bool = False
    error: str | None = None

    async def handler(self, library: Library, tx: Any, message: ReceivedMessage) -> None:
        committed: list[str] = []
        for index, step in enumerate(self.steps):
            effect = f"{self.name}.{index}"
            match step:
                case "write" | "enqueue":
                    await getattr(library, step)(tx, effect)
                    self.meant.append(effect)
                case "kept savepoint":
                    async with entered(library.savepoint(tx)):
                        await library.write(tx, effect)
                    self.meant.append(effect)
                case "undone savepoint":
                    with suppress(Exception):
                        async with entered(library.savepoint(tx)):
                            await library.enqueue(tx, effect)
                            await library.execute(tx, FAILS)
                case "session commit":
                    await resolved(tx.commit())
                    committed = list(self.meant)
                case "session rollback":
                    await resolved(tx.rollback())
                    self.meant = list(committed)
                case "receive":
                    if not await resolved(library.outbox.receive(tx, "billing", message)):
                        return
                case "receive in SQL":
                    await library.execute(tx, f"INSERT INTO effect SELECT '{effect}' WHERE outbox.receive('billing', '{message.inbox_id}')")
                    self.meant.append(effect)
                case _ if step in JOBS:
                    assert isinstance(library, Scoped)
                    await library.run_job(partial(job, library, step, effect))
                    if step in ("job that commits", "job that leaves its work"):
                        self.meant.append(effect)
                    has_handlers_session = type(library) is Scoped  # A thread has no inner scope.
                    if step == "job that commits":
                        committed = list(self.meant) if has_handlers_session else [*committed, effect]
                    elif step == "job that rolls back" and has_handlers_session:
                        self.meant = list(committed)
                case "raise":
                    raise Undo
                case "catch":
                    with suppress(Exception):
                        await library.execute(tx, FAILS)
                case "run late":
                    await resolved((asyncio if library.is_async else time).sleep(LATE_MILLISECONDS / 1000))
                case _:
                    await library.execute(tx, SQL[step])
        self.has_returned = True


async def job(library: Scoped, step: str, effect: str) -> None:
    session = library.database
    await (resolved(session.execute(select(1))) if step == "job that reads" else library.write(session, effect))
    if step == "job that commits":
        await resolved(session.commit())
    elif step == "job that rolls back":
        await resolved(session.rollback())


def random_steps(random: Random, library: Library, faults: list[str]) -> list[str]:
    harmless = HARMLESS + (["session commit", "session rollback"] if isinstance(library, SqlAlchemy) else [])
    harmless += JOBS if isinstance(library, Scoped) else []
    steps = ["write", *(random.choice(faults if random.random() < 0.35 else harmless) for _ in range(random.randrange(5)))]
    # Statements after a ROLLBACK in SQL are outside the transaction, where nothing can protect them.
    return steps[: steps.index("ROLLBACK") + 1] if "ROLLBACK" in steps else steps


def wrong_messages(library: Library, effects: Effects, deliver: Callable[[Run], Awaitable[None]], faults: list[str]) -> list[str]:
    """Describes each message that went wrong, with its seed."""
    messages = []
    for seed in range(N_MESSAGES):
        random, record = Random(seed), new_record()
        messages.append([Run(f"{seed}.{copy}", record, random_steps(random, library, faults)) for copy in range(N_CONNECTIONS)])
    # Only the first copy to arrive may run its handler. So each fault also gets a message whose copies all have it.
    for fault in faults:
        seed, record = len(messages), new_record()
        messages.append([Run(f"{seed}.{copy}", record, ["write", fault]) for copy in range(N_CONNECTIONS)])

    async def worker() -> None:
        with suppress(IndexError):
            while run := waiting.popleft():
                try:
                    await deliver(run)
                    run.is_acknowledged = True
                except Exception as error:
                    run.error = repr(error)

    waiting = deque(run for runs in messages for run in runs)
    library.in_parallel(worker)
    assert not all(run.is_acknowledged for runs in messages for run in runs)

    # The queue delivers each message once more, to a handler that works.
    for seed, runs in enumerate(messages):
        runs.append(Run(f"{seed}.last", runs[0].record, ["write"]))
        waiting.append(runs[-1])
    library.in_parallel(worker)
    failed = [f"seed {seed}: {runs}" for seed, runs in enumerate(messages) if runs[-1].error]
    assert failed == [], "\n".join(failed)

    found = effects()
    by_seed = [(seed, runs, [it for it in found if it.startswith(f"{seed}.")]) for seed, runs in enumerate(messages)]
    return [f"seed {seed} left {left} after {runs}" for seed, runs, left in by_seed if not is_right(runs, left)]


def is_right(runs: list[Run], found: list[str]) -> bool:
    candidates = runs[:-1] if any(run.is_acknowledged for run in runs[:-1]) else runs
    finished = [run for run in candidates if run.has_returned]
    return any(run.meant == found for run in finished) and all(run.meant == found for run in finished if run.is_acknowledged)


@only(*WITH_SCOPED)
def test_an_acknowledged_message_has_its_effects_exactly_once(name: str, library: Library, producer_url: str, effects: Effects) -> None:
    with closing(FaultyProxy(producer_url, 0)) as proxy, closing(WITH_SCOPED[name](proxy.url, False)) as proxied:
        inbox, proxied_inbox = library.inbox(margin=timedelta(seconds=30)), proxied.inbox()

        async def deliver(run: Run) -> None:
            if "run late" not in run.steps:
                await resolved(proxied_inbox.handle(run.record, proxied.native(partial(run.handler, proxied))))
                return
            # Not through the proxy: before libpq 17, psycopg holds the GIL while it cancels a statement, which stops the proxy's threads.
            handler = library.native(partial(run.handler, library))
            response = await resolved(
                inbox.consume(
                    {"Records": [run.record]}, lambda_context(30_000 + LATE_MILLISECONDS), handler, report_batch_item_failures=True
                )
            )
            if response["batchItemFailures"]:
                raise Undo

        wrong = wrong_messages(library, effects, deliver, HARMFUL + OLD_RECEIVE + DISCONNECTING)
        assert wrong == [], "\n".join(wrong)
        assert proxy.n_lost_answers > 0


@only(*WITH_POOLS)
def test_receive_alone_fails_the_same_test_even_on_a_good_network(library: Library, effects: Effects) -> None:
    assert wrong_messages(library, effects, lambda run: library.by_receive(run.record, partial(run.handler, library)), HARMFUL)
