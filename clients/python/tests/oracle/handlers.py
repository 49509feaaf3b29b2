"""Random handlers, as data. A handler is a job, and a job's steps may start further jobs, each with a session of its own.

A step's name is its path: "h.2b.0" is the first step of job b, which the handler's third step starts. A write names its row after it.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cached_property
from random import Random

PLAIN_WRITES = ["add", "add and flush", "insert", "enqueue", "credit", "savepoint"]
INDIRECT_WRITES = ["COPY", "function", "enqueue in SQL"]
HIDDEN_WRITE = "function in a query"
WRITES = [*PLAIN_WRITES, *INDIRECT_WRITES, HIDDEN_WRITE]
TENANT_CHANGES = ["SET", "set_config"]  # Each is followed by a read of the tenant.
QUERIES = ["read", "count", "read the clock", "read tenant", "set timeout", "savepoint that fails"]
READS_IN_TEXT = ["read", "stream", "read tenant", "set timeout", "savepoint that fails", *TENANT_CHANGES]  # They use text().
ROLLBACKS = ["rollback", "conflict"]
ERRORS = ["raise", "fail"]
ENDS = ["commit", *ROLLBACKS, *ERRORS, "ignore an error", "close"]  # They end a transaction.
ACTIONS = [*WRITES, *INDIRECT_WRITES * 2, *TENANT_CHANGES * 2, *QUERIES, "commit", *ROLLBACKS]  # Repeats make an action more likely.

MOST_DEPTH = 2


@dataclass(eq=False)
class Step:
    name: str
    action: str
    jobs: list[Job] = field(default_factory=list)  # Several run in parallel.

    def __str__(self) -> str:
        return f"{'    ' * self.name.count('.')}{self.name} {self.action}" + "".join(f"\n{job}" for job in self.jobs)

    def runs_beside(self, other: Step) -> bool:
        for own, others in zip(self.name.split("."), other.name.split("."), strict=False):
            if own != others:
                return own.rstrip("abc") == others.rstrip("abc")
        return False


@dataclass(eq=False)
class Transaction:
    steps: list[Step]
    end: str  # One of ENDS, or "left open"

    def inner(self, *, after: Step | None = None, before: Step | None = None) -> list[Transaction]:
        """Those of the jobs that its steps start, at any depth."""
        steps = self.steps[self.steps.index(after) if after else 0 : self.steps.index(before) if before else None]
        return [transaction for step in steps for job in step.jobs for transaction in job.transactions]

    def steps_with(self, *actions: str) -> list[Step]:
        return [step for step in self.steps if step.action in actions]


@dataclass(eq=False)
class Job:
    name: str
    steps: list[Step]
    cleanup: str  # "remove", "with" or "none". The handler's is "commit", which the inbox does.

    def __str__(self) -> str:
        return "\n".join([*map(str, self.steps), f"{'    ' * (self.name.count('.') + 1)}{self.name} cleanup: {self.cleanup}"])

    @cached_property
    def transactions(self) -> list[Transaction]:
        """Its own, and those of its jobs."""
        own = list(self._own_transactions())
        return own + [inner for transaction in own for inner in transaction.inner()]

    def _own_transactions(self) -> Iterator[Transaction]:
        steps = []
        for step in self.steps:
            steps.append(step)
            if step.action in ENDS:
                yield Transaction(steps, step.action)
                steps = []
        if steps:
            yield Transaction(steps, {"commit": "commit", "none": "left open"}.get(self.cleanup, "close"))


def random_handler(seed: int, *, has_jobs: bool, is_async: bool) -> Job:
    random = Random(seed)
    # With few kinds of step, a handler repeats them, so its sessions meet more often.
    actions = random.sample([*ACTIONS, "stream"] if is_async else ACTIONS, 6)

    def job(name: str, cleanup: str) -> Job:
        steps = [step(f"{name}.{index}") for index in range(random.randint(1, 3))]
        if name == "h":
            steps.append(Step(f"{name}.{len(steps)}", "read"))
        # Most jobs end properly, because one mistake can fail the message, and then nothing is compared.
        weights = {"commit": 10, "rollback": 4, "raise": 1 if name == "h" else 5, "fail": 1, "ignore an error": 0.5, "close": 0.5, "": 2}
        (end,) = random.choices(list(weights), list(weights.values()))
        return Job(name, [*steps, Step(f"{name}.{len(steps)}", end)] if end else steps, cleanup)

    def step(name: str) -> Step:
        depth = name.count(".")
        if not has_jobs or depth > MOST_DEPTH or random.random() > (0.6 if depth == 1 else 0.1):
            return Step(name, random.choice(actions))
        letters = "abc"[: random.randint(1, 3) if is_async else 1]
        cleanups = ["remove", "remove", "with", *(["none"] if is_async else [])]
        return Step(name, "start", [job(name + letter, random.choice(cleanups)) for letter in letters])

    return job("h", "commit")
