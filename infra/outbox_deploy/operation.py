"""One creation or update of a stack, from its request to its result.

CloudFormation's replies can be older than the request, or about a colleague's operation. So a result counts only with evidence that it
belongs to this one: the operation's id, the request's token, or a stack that has what was requested.
"""

import time
import uuid
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime

from botocore.exceptions import BotoCoreError

from .aws import PATIENCE_SECONDS, Aws, Missing, Unanswered, patiently
from .common import Error, Json
from .progress import Progress

POLL_SECONDS = 3
DEPLOYED = {"CREATE_COMPLETE", "UPDATE_COMPLETE"}
NO_UPDATES = "No updates are to be performed"
CHANGED = "someone has changed the stack"
# A repeated request may end with one of these, if the first has arrived.
REPEATED = ("AlreadyExists", "can not be updated", NO_UPDATES, CHANGED)
STACK = "AWS::CloudFormation::Stack"


class UnknownResult(Error):
    """The operation may still run, or may have ended either way."""


class Operation:
    def __init__(self, aws: Aws, name: str, before: Json, is_as_requested: Callable[[Json], bool]) -> None:
        self.aws, self.name, self.before, self.is_as_requested = aws, name, before, is_as_requested
        self.token = f"outbox-deploy-{uuid.uuid4()}"
        self.id = ""
        self.stack_id: str = before.get("StackId", "")
        self.has_sent_request = False
        self.has_lost_a_reply = False
        # The latest description of the stack that is newer than the request.
        self.found: Json = {}

        earlier = events(aws, name) if before else []
        self.knows_earlier_events = earlier is not None
        self.seen = {event["EventId"] for event in earlier or []}
        self.progress = Progress(name, [])
        self.has_own_events = False
        self.result_in_events = ""
        # Whether another operation has followed this one.
        self.is_overtaken = False

    def run(self, request: Json) -> str:
        """Returns the status in which this operation has left the stack."""
        refusal = None
        try:
            self.start(request)
        except (Error, BotoCoreError) as error:
            if not self.has_lost_a_reply:
                raise
            if not any(text in str(error) for text in REPEATED):
                raise self.unknown(error) from None
            refusal = error
        try:
            status = self.wait()
        except (Error, BotoCoreError) as error:
            raise self.unknown(error) from None
        if status:
            return status
        if refusal and NO_UPDATES in str(refusal):
            raise refusal
        raise self.unknown(f"for {PATIENCE_SECONDS} seconds, CloudFormation has not shown this command's operation")

    def unknown(self, cause: object) -> UnknownResult:
        state = f"was last seen as {self.found['StackStatus']}" if self.found else "has shown no change so far"
        return UnknownResult(
            f"the result is unknown: {str(cause).rstrip('.')}.\n"
            f"The stack {self.name} {state}, and CloudFormation finishes what it has begun. Run this command again to finish the job"
        )

    def start(self, request: Json) -> None:
        action = "update_stack" if self.before else "create_stack"

        def attempt() -> Json:
            # The request has every parameter, so it would undo an update that a colleague has made since the last attempt.
            if self.has_sent_request and self.before and changed_at(describe(self.aws, self.name)) > changed_at(self.before):
                raise Error(f"the update was not started, because {CHANGED} {self.name} since the plan. Run this command again")
            self.has_sent_request = True
            try:
                return self.aws.call_once("cloudformation", action, **request, ClientRequestToken=self.token)
            except Unanswered:
                self.has_lost_a_reply = True
                raise

        reply = patiently(attempt)
        self.id, self.stack_id = reply.get("OperationId", ""), reply["StackId"]

    def wait(self) -> str:
        """Returns nothing if the replies stay outdated or unclear. While the stack is busy, there is no time limit."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while time.monotonic() < deadline:
            is_current = self.read_stack()
            self.read_events(events(self.aws, self.stack_id or self.name))
            if is_current and is_busy(self.found):
                deadline = time.monotonic() + PATIENCE_SECONDS
            elif is_current and (status := self.result()):
                return status
            self.progress.explain_wait(self.found.get("StackStatus", "REQUESTED"))
            time.sleep(POLL_SECONDS)
        return ""

    def read_stack(self) -> bool:
        """Returns whether the reply is newer than the request, and no older than the last one."""
        now = describe(self.aws, self.stack_id or self.name)
        if not now and self.found.get("StackStatus") == "DELETE_IN_PROGRESS":
            now = self.found | {"StackStatus": "DELETE_COMPLETE"}
        is_newer = changed_at(now) > changed_at(self.before) or self.id in operation_ids(now)
        if not now or not is_newer or changed_at(now) < changed_at(self.found):
            return False
        self.found, self.stack_id = now, self.stack_id or now["StackId"]
        return True

    def read_events(self, latest: list[Json] | None) -> None:
        for event in latest or []:
            if event["EventId"] in self.seen:
                continue
            self.seen.add(event["EventId"])
            if self.result_in_events:
                self.is_overtaken = True
                continue

            is_own = self.owns(event)
            if is_own:
                self.has_own_events, self.id = True, self.id or event.get("OperationId", "")
            if self.has_own_events or (is_own is None and self.knows_earlier_events):
                self.progress.show([event])
            status = event["ResourceStatus"]
            is_of_stack = event["LogicalResourceId"] == self.name and event.get("ResourceType", STACK) == STACK
            # A rollback has an id of its own.
            if is_of_stack and not status.endswith("_IN_PROGRESS") and (is_own or (self.has_own_events and status not in DEPLOYED)):
                self.result_in_events = status

    def owns(self, event: Json) -> bool | None:
        """None if the event doesn't say whose it is."""
        if self.id and "OperationId" in event:
            return event["OperationId"] == self.id
        return event["ClientRequestToken"] == self.token if "ClientRequestToken" in event else None

    def result(self) -> str:
        """For a stack that is idle again. Returns nothing without evidence."""
        status, ids = self.found["StackStatus"], operation_ids(self.found)
        if ids == {self.id} and changed_at(self.found) > changed_at(self.before):
            return status
        if self.result_in_events:
            return self.result_in_events
        if self.id and ids and self.id not in ids:
            return ""
        # A rollback to what was requested is that of a later update.
        if status == "UPDATE_ROLLBACK_COMPLETE" and self.is_as_requested(self.found):
            return ""
        return status if status not in DEPLOYED or self.is_as_requested(self.found) else ""

    def reasons(self) -> list[str]:
        """Why it has failed. The stack's events only count the errors of CloudFormation's validation. The operation's events name them."""
        if not hasattr(self.aws.client("cloudformation"), "describe_events"):
            return ["A newer boto3 could also read CloudFormation's validation errors"]
        try:
            request: Json = {"StackName": self.stack_id, "Filters": {"FailedEvents": True}, **({"OperationId": self.id} if self.id else {})}
            failed = self.aws.call("cloudformation", "describe_events", **request).get("OperationEvents", [])
        except (Error, BotoCoreError) as error:
            return [f"Any validation errors could not be read, because {error}"]

        reasons = []
        for event in failed:
            reason = event.get("ValidationStatusReason") or event.get("HookStatusReason") or event.get("ResourceStatusReason")
            if reason and not reason.endswith(" cancelled"):
                place = f" (at {event['ValidationPath']})" if event.get("ValidationPath") else ""
                reasons.append(f"{event.get('LogicalResourceId', self.name)}: {reason}{place}")
        return list(dict.fromkeys(reasons))


def describe(aws: Aws, stack: str) -> Json:
    """Returns nothing for a stack that doesn't exist. By its id, a deleted stack is still found."""
    try:
        stacks = aws.call("cloudformation", "describe_stacks", StackName=stack).get("Stacks", [])
    except Missing:
        return {}
    return min(stacks, key=lambda one: one["StackStatus"] == "DELETE_COMPLETE", default={})


def events(aws: Aws, stack: str) -> list[Json] | None:
    """The latest events, oldest first. A deploy works without them, so this makes one attempt and returns None if that fails."""
    with suppress(Error):
        reply = aws.call_once("cloudformation", "describe_stack_events", StackName=stack, PaginationConfig={"MaxItems": 100})
        return reply.get("StackEvents", [])[::-1]
    return None


def changed_at(stack: Json) -> datetime:
    """When its last operation began, by CloudFormation's clock."""
    return stack.get("LastUpdatedTime") or stack.get("CreationTime") or datetime.min.replace(tzinfo=UTC)


def is_busy(stack: Json) -> bool:
    status = stack.get("StackStatus", "")
    return status.endswith("_IN_PROGRESS") and status != "REVIEW_IN_PROGRESS"


def operation_ids(stack: Json) -> set[str]:
    """Its last operations, without the rollbacks that they have caused."""
    return {one["OperationId"] for one in stack.get("LastOperations", []) if one.get("OperationType") != "ROLLBACK"}
