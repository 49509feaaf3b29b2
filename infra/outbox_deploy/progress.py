"""Prints a stack's events, and what a long silence is about."""

import time

from .common import Json

SILENCE_SECONDS = 30
FUNCTION = "AWS::Lambda::Function"
# By a resource's type and state.
REASONS = {
    (FUNCTION, "CREATE_IN_PROGRESS"): "In a VPC, Lambda takes a few minutes to create network interfaces",
    (FUNCTION, "DELETE_IN_PROGRESS"): "In a VPC, Lambda can take 40 minutes to release its network interfaces",
    ("AWS::EC2::VPCEndpoint", "CREATE_IN_PROGRESS"): "An endpoint takes a few minutes",
    ("Custom::OutboxMigration", "CREATE_IN_PROGRESS"): "The migration retries a failed connection for a minute, and may run for 14",
    ("Custom::OutboxMigration", "UPDATE_IN_PROGRESS"): "The migration retries a failed connection for a minute, and may run for 14",
}


class Progress:
    def __init__(self, stack: str, earlier: list[Json]) -> None:
        self.stack = stack
        self.seen = {event["EventId"] for event in earlier}
        self.latest = {event["LogicalResourceId"]: event for event in earlier}
        self.failures: list[str] = []
        self.started = self.last_line = time.monotonic()

    def show(self, events: list[Json]) -> None:
        for event in events:
            if event["EventId"] in self.seen:
                continue
            self.seen.add(event["EventId"])
            name, state, reason = event["LogicalResourceId"], event["ResourceStatus"], event.get("ResourceStatusReason", "")
            self.latest[name] = event
            is_undoing = name == self.stack and ("ROLLBACK" in state or "DELETE" in state)
            if reason and (state.endswith("_FAILED") or is_undoing) and not reason.endswith(" cancelled"):
                self.failures.append(f"{name}: {reason}")
                self.say(f"{name} failed: {reason}")
            elif state.endswith("_COMPLETE"):
                self.say(f"{name}: {in_words(state)}")

    def explain_wait(self, status: str) -> None:
        if time.monotonic() - self.last_line < SILENCE_SECONDS:
            return
        busy = {name: one for name, one in self.latest.items() if one["ResourceStatus"].endswith("_IN_PROGRESS") and name != self.stack}
        reasons = dict.fromkeys(REASONS.get((event.get("ResourceType", ""), event["ResourceStatus"])) for event in busy.values())
        minutes, seconds = divmod(int(time.monotonic() - self.started), 60)
        line = f"Waiting for {', '.join(busy) or 'CloudFormation'} ({in_words(status)}, {minutes}:{seconds:02})"
        self.say(". ".join(filter(None, [line, *reasons])))

    def say(self, line: str) -> None:
        print(f"  {line}", flush=True)
        self.last_line = time.monotonic()


def in_words(state: str) -> str:
    return state.lower().replace("_", " ")
