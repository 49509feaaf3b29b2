"""One CloudFormation stack: reading it, and deploying it."""

import json
import re
import time
from functools import cached_property

from botocore.exceptions import BotoCoreError

from .aws import Aws, Denied, Missing
from .common import Error, Json
from .progress import Progress
from .release import Release, of_template

POLL_SECONDS = 3
DEPLOYED = {"CREATE_COMPLETE", "UPDATE_COMPLETE"}
USABLE = DEPLOYED | {"UPDATE_ROLLBACK_COMPLETE", "IMPORT_COMPLETE", "IMPORT_ROLLBACK_COMPLETE"}
# A new stack is created with these, and this line in its template. An update then migrates, and removes both.
BEFORE_MIGRATION = {"MigrateInDeploy": "false", "ScheduleState": "DISABLED"}
UNFINISHED = "# The deploy command has not finished this stack. Run it again.\n"


class Stack:
    def __init__(self, aws: Aws, name: str, tags: dict[str, str], role: str | None) -> None:
        self.aws, self.name, self.role = aws, name, role
        self.found = self.describe(name)
        self.given_tags = tags
        self.has_skipped_update = False

    def describe(self, name: str) -> Json:
        """Returns nothing for a stack that doesn't exist."""
        try:
            stacks = self.aws.call("cloudformation", "describe_stacks", StackName=name).get("Stacks", [])
        except Missing:
            return {}
        return next((stack for stack in stacks if stack["StackStatus"] != "DELETE_COMPLETE"), {})

    @property
    def old_tags(self) -> dict[str, str]:
        return {tag["Key"]: tag["Value"] for tag in self.found.get("Tags", [])}

    @property
    def tags(self) -> dict[str, str]:
        return self.old_tags | self.given_tags

    @property
    def parameters(self) -> dict[str, str]:
        return {item["ParameterKey"]: item.get("ParameterValue", "") for item in self.found.get("Parameters", [])}

    @property
    def is_live(self) -> bool:
        """Whether a deploy has ever finished it."""
        if not self.found or self.found["StackStatus"] == "CREATE_FAILED":
            return False
        return not (BEFORE_MIGRATION.items() <= self.parameters.items() and UNFINISHED in self.template)

    @property
    def is_half_created(self) -> bool:
        """Its creation has failed without a rollback, perhaps more than once. An update can go on from there."""
        has_failed = self.found.get("StackStatus") in ("CREATE_FAILED", "UPDATE_FAILED")
        return has_failed and BEFORE_MIGRATION.items() <= self.parameters.items() and not self.is_live

    @property
    def live_parameters(self) -> dict[str, str]:
        """Those of an unfinished stack don't count, because one of them may be why it failed."""
        return self.parameters if self.is_live else {}

    @property
    def outputs(self) -> dict[str, str]:
        return {item["OutputKey"]: item["OutputValue"] for item in self.found.get("Outputs", [])}

    @cached_property
    def template(self) -> str:
        body = self.aws.call("cloudformation", "get_template", StackName=self.name, TemplateStage="Original")["TemplateBody"]
        # boto3 parses a template in JSON.
        return body if isinstance(body, str) else json.dumps(body)

    @property
    def release(self) -> Release:
        return of_template(self.template)

    @property
    def is_from_this_command(self) -> bool:
        """Its code has the names of programs.Code. SAM's uploads have no extension."""
        return self.is_live and bool(re.search(r"/[0-9a-f]{32}\.zip", self.template))

    def require_unchanged(self, outcome: str = "nothing was changed") -> None:
        now = self.describe(self.name)
        if any(now.get(field) != self.found.get(field) for field in ("StackId", "StackStatus", "LastUpdatedTime")):
            raise Error(f"{outcome}, because someone has changed the stack {self.name} since the plan. Run this command again")

    def wait_until_idle(self) -> None:
        status = self.found.get("StackStatus", "")
        if status.endswith("_IN_PROGRESS") and status != "REVIEW_IN_PROGRESS":
            print(f"The stack {self.name} is {status}. Waiting until that has ended.", flush=True)
            stack_id = self.found["StackId"]
            self.wait(stack_id, Progress(self.name, self.events(stack_id)))

    def require_usable(self) -> None:
        if not self.found or (status := self.found["StackStatus"]) in USABLE or self.is_half_created:
            return
        if status in ("ROLLBACK_COMPLETE", "ROLLBACK_FAILED", "CREATE_FAILED", "DELETE_FAILED", "REVIEW_IN_PROGRESS"):
            cure = "Delete it in CloudFormation, which leaves your data alone"
        elif status.endswith("_IN_PROGRESS"):
            cure = "Wait until that has ended"
        else:
            cure = "Finish its rollback in CloudFormation"
        reason = f" ({self.found['StackStatusReason']})" if self.found.get("StackStatusReason") else ""
        raise Error(f"the stack {self.name} is {status}{reason}. {cure}, then run this command again")

    def has(self, template: str, parameters: dict[str, str]) -> bool:
        if not self.is_live or self.tags != self.old_tags or self.role not in (None, self.found.get("RoleARN")):
            return False
        return self.parameters == parameters and self.template.strip() == template.strip()

    def deploy(self, parameters: dict[str, str], *, rolls_back: bool = True, **template: str | bool) -> None:
        # New endpoints and the upload can take minutes.
        if self.found:
            self.require_unchanged("the update was not started")

        request: Json = {
            "StackName": self.name,
            "Parameters": [{"ParameterKey": name, "ParameterValue": value} for name, value in parameters.items()],
            "Capabilities": ["CAPABILITY_IAM", "CAPABILITY_AUTO_EXPAND"],
            "Tags": [{"Key": name, "Value": value} for name, value in self.tags.items()],
            **({"RoleARN": self.role} if self.role else {}),
            **({} if rolls_back else {"DisableRollback": True}),
            **template,
        }
        print(f"{'Updating' if self.found else 'Creating'} the stack {self.name}. CloudFormation continues if you stop this.", flush=True)
        if not self.found:
            # A first attempt that was only rolled back would block the next one.
            request |= {"OnFailure": "DELETE"} if rolls_back else {}
            self.finish(self.aws.call("cloudformation", "create_stack", **request), [])
            return
        earlier = self.events(self.name)
        try:
            started = self.aws.call("cloudformation", "update_stack", **request)
        except Error as error:
            if "No updates are to be performed" in str(error) and not self.is_half_created:
                print("CloudFormation skipped the update, because it changes no resource. The stack keeps its parameters.")
                self.has_skipped_update = True
                return
            raise
        self.finish(started, earlier)

    def events(self, stack: str) -> list[Json]:
        """The latest events, oldest first. They only show progress, so the deploy works without them."""
        try:
            reply = self.aws.call("cloudformation", "describe_stack_events", StackName=stack, PaginationConfig={"MaxItems": 300})
        except Denied:
            return []
        return reply.get("StackEvents", [])[::-1]

    def finish(self, started: Json, earlier: list[Json]) -> None:
        progress = Progress(self.name, earlier)
        status = self.wait(started["StackId"], progress)
        # Forgets the cached template.
        vars(self).pop("template", None)
        if status in DEPLOYED:
            return

        cause = next(iter(progress.failures), self.found.get("StackStatusReason") or "Its events in CloudFormation say why")
        if any("Replacement type updates" in failure for failure in progress.failures):
            cause += ". CloudFormation can't replace a resource of a half-created stack, so delete the stack first"
        more = [reason for reason in self.reasons(started) if reason not in progress.failures]
        raise Error("\n  ".join([f"the stack {self.name} failed to deploy, and is now {status}. {cause}", *more]))

    def reasons(self, started: Json) -> list[str]:
        """The stack's events only count the errors of CloudFormation's validation. The operation's events name them."""
        if not hasattr(self.aws.client("cloudformation"), "describe_events"):
            return ["A newer boto3 could also read CloudFormation's validation errors"]
        operation = {"OperationId": started["OperationId"]} if "OperationId" in started else {}
        try:
            request: Json = {"StackName": started["StackId"], "Filters": {"FailedEvents": True}, **operation}
            events = self.aws.call("cloudformation", "describe_events", **request).get("OperationEvents", [])
        except (Error, BotoCoreError) as error:
            return [f"Any validation errors could not be read, because {error}"]

        reasons = []
        for event in events:
            reason = event.get("ValidationStatusReason") or event.get("HookStatusReason") or event.get("ResourceStatusReason")
            if reason and not reason.endswith(" cancelled"):
                place = f" (at {event['ValidationPath']})" if event.get("ValidationPath") else ""
                reasons.append(f"{event.get('LogicalResourceId', self.name)}: {reason}{place}")
        return list(dict.fromkeys(reasons))

    def wait(self, stack_id: str, progress: Progress) -> str:
        """Returns the stack's last status."""
        while True:
            self.found = self.describe(stack_id)
            status = self.found.get("StackStatus", "DELETE_COMPLETE")
            progress.show(self.events(stack_id))
            if not status.endswith("_IN_PROGRESS"):
                return status
            progress.explain_wait(status)
            time.sleep(POLL_SECONDS)
