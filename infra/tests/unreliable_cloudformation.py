"""A CloudFormation whose operations take time, and which is stale, throttles, drops connections and rolls back.

Time is simulated: it passes only when the command sleeps.
"""

import random
from collections.abc import Callable
from copy import deepcopy
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

from botocore.exceptions import ConnectionClosedError
from moto_account import NOW, Account, Json, refusal

MAX_LAG_SECONDS = 12
WRITES = ("CreateStack", "UpdateStack")


class Clock:
    """Stands in for the module time."""

    def __init__(self) -> None:
        self.now = 0.0

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds
        assert self.now < 100_000, "the command waits forever"


@dataclass
class Chances:
    stale: float = 0
    throttled: float = 0
    dropped: float = 0
    fails: float = 0
    # An outage that outlasts the command's patience.
    outage: float = 0
    # A colleague's update follows the command's at once.
    overtaken: float = 0


@dataclass
class Run:
    """One operation."""

    stack: str
    token: str
    succeeds: bool


@dataclass
class State:
    since: float
    description: Json
    template: str
    events: list[Json] = field(default_factory=list)


class UnreliableAccount(Account):
    def __init__(self, clock: Clock, chance: random.Random) -> None:
        super().__init__()
        self.clock, self.chance, self.chances = clock, chance, Chances()
        # Emulators and older versions of boto3 have no ids of operations.
        self.has_ids = True
        # Each stack's states, also those that are yet to come.
        self.history: dict[str, list[State]] = {}
        self.runs: list[Run] = []
        self.down_until = 0.0
        self.after_start: Callable[[], object] = lambda: None

    def happens(self, chance: float) -> bool:
        return self.chance.random() < chance

    def states(self, name: str, lag: float = 0) -> list[State]:
        return [state for state in self.history.get(name, []) if state.since <= self.clock.now - lag]

    def final(self, name: str) -> Json:
        return self.history[name][-1].description

    def answer(self, caller: Any, operation: str, request: Json) -> Json:
        if caller.meta.service_model.service_name != "cloudformation":
            return super().answer(caller, operation, request)
        if self.clock.now >= self.down_until and self.happens(self.chances.outage):
            self.down_until = self.clock.now + self.chance.choice([40, 600])
        if self.clock.now < self.down_until or self.happens(self.chances.throttled):
            raise refusal(operation, "Throttling", "Rate exceeded")
        if self.happens(self.chances.dropped):
            raise ConnectionClosedError(endpoint_url="http://127.0.0.1")
        reply = super().answer(caller, operation, request)
        if self.happens(self.chances.dropped * (3 if operation in WRITES else 1)):
            raise ConnectionClosedError(endpoint_url="http://127.0.0.1")
        return reply

    def scripted(self, operation: str, request: Json) -> Json | None:
        if operation in WRITES:
            return self.start(operation, request)
        if operation not in ("DescribeStacks", "GetTemplate", "DescribeStackEvents"):
            return super().scripted(operation, request)

        lag = self.chance.uniform(0, MAX_LAG_SECONDS) if self.happens(self.chances.stale) else 0
        if not (states := self.states(request["StackName"], lag)):
            raise refusal(operation, "ValidationError", f"Stack with id {request['StackName']} does not exist")
        return {
            "DescribeStacks": {"Stacks": [states[-1].description]},
            "GetTemplate": {"TemplateBody": states[-1].template},
            "DescribeStackEvents": {"StackEvents": [event for state in states for event in state.events][::-1]},
        }[operation]

    def start(self, operation: str, request: Json) -> Json:
        name, token = request["StackName"], request["ClientRequestToken"]
        is_repeated = any(run.token == token for run in self.runs)
        before = (self.states(name) or [None])[-1]
        status = before.description["StackStatus"] if before else "DELETE_COMPLETE"
        # AWS doesn't document which refusal comes first.
        if operation == "CreateStack" and status != "DELETE_COMPLETE":
            raise refusal(operation, "AlreadyExistsException", f"Stack [{name}] already exists")
        if status.endswith("_IN_PROGRESS") and (not is_repeated or self.happens(0.5)):
            raise refusal(operation, "ValidationError", f"Stack:{name} is in {status} state and can not be updated.")
        if is_repeated:
            raise refusal(operation, "TokenAlreadyExistsException", "A client request token already exists.")

        self.deploy(name, request)
        run = self.add_run(name, request, self.clock.now, succeeds=not self.happens(self.chances.fails))
        reply = {"StackId": name} | ({"OperationId": f"id-{run.token}"} if self.has_ids else {})
        if "UsePreviousTemplate" in request and self.happens(self.chances.overtaken):
            self.stacks[name] = deepcopy(self.final(name))
            poll_ms = next(one for one in self.stacks[name]["Parameters"] if one["ParameterKey"] == "PollMs")
            poll_ms["ParameterValue"] = str(100 + len(self.runs))
            other = {"ClientRequestToken": f"colleague-{len(self.runs)}"}
            self.add_run(name, other, self.history[name][-1].since + 0.01, succeeds=not run.succeeds)
        self.after_start()
        return reply

    def add_run(self, name: str, request: Json, start: float, succeeds: bool) -> Run:
        """Writes all its states at once. `stacks` and `templates` have what it was asked for."""
        run = Run(name, request["ClientRequestToken"], succeeds)
        self.runs.append(run)
        history = self.history.setdefault(name, [])
        is_new = not history or self.final(name)["StackStatus"] == "DELETE_COMPLETE"
        kind = "CREATE" if is_new else "UPDATE"
        wanted = (self.stacks[name], self.templates[name])
        earlier = wanted if is_new else (self.final(name), history[-1].template)
        if succeeds:
            steps = [(f"{kind}_COMPLETE", wanted)]
        elif request.get("DisableRollback"):
            steps = [(f"{kind}_FAILED", wanted)]
        else:
            undoing = "DELETE" if is_new else "UPDATE_ROLLBACK"
            steps = [(f"{undoing}_IN_PROGRESS", earlier), (f"{undoing}_COMPLETE", earlier)]

        since, began = start, NOW + timedelta(seconds=start, milliseconds=len(self.runs))
        for status, (content, template) in [(f"{kind}_IN_PROGRESS", (wanted[0] | {"Outputs": []}, wanted[1])), *steps]:
            operations = [{"OperationType": f"{kind}_STACK", "OperationId": f"id-{run.token}"}]
            if "ROLLBACK" in status:
                operations.insert(0, {"OperationType": "ROLLBACK", "OperationId": f"rollback-{run.token}"})
            description = content | {"StackId": name, "StackStatus": status, "LastUpdatedTime": began}
            event = {"StackId": name, "StackName": name, "EventId": f"{run.token} {status}", "Timestamp": began}
            event |= {"LogicalResourceId": name, "ResourceStatus": status, "ClientRequestToken": run.token}
            if self.has_ids:
                description["LastOperations"], event["OperationId"] = operations, operations[0]["OperationId"]
            history.append(State(since, description, template, [event]))
            since += self.chance.choice([0.1, 5, 200])
        self.stacks[name], self.templates[name] = history[-1].description, history[-1].template
        return run
