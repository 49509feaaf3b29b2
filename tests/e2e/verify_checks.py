"""The checks of `outbox verify` in `make e2e`: it passes on good stacks, and names the cause of each planted fault."""

import json
import subprocess
import time
from collections.abc import Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any

from emulator import REGION, Emulator
from steps import expect, step
from via_checks import policy, role_with
from wake_stack import Build, WakeStack, deployed

MANUAL = Path(__file__).parents[2] / "docs/deploying/verify.md"
Planted = Generator[None]


class Operator:
    """Runs the program with the permissions that the manual lists, and no database setting."""

    def __init__(self, stack: WakeStack, program: str, name: str = "") -> None:
        self.stack, self.program, self.name = stack, program, name or stack.stack.name
        allowed = MANUAL.read_text().split("```json")[1].split("```")[0].replace("STACK", self.name)
        self.credentials = role_with(stack.emulator, f"verifier-of-{self.name}", allowed)

    def run(self, *args: str) -> subprocess.CompletedProcess[str]:
        settings = {"AWS_ENDPOINT_URL": self.stack.emulator.endpoint, "AWS_EC2_METADATA_DISABLED": "true"}
        settings |= {"AWS_REGION": REGION} | self.credentials
        return subprocess.run([self.program, "verify", *args], env=settings, capture_output=True, text=True, timeout=120)

    def report(self, code: int) -> Any:
        done = self.run(self.name, "--output", "json")
        expect(done.returncode == code, f"outbox verify exited {done.returncode}: {done.stdout}{done.stderr}")
        return json.loads(done.stdout)

    def passes(self, how: str) -> None:
        report = self.report(0)
        expect(report["probe_latency_ms"] is not None and how in str(report), f"the probe was not sent {how}: {report}")
        expect(self.stack.n_messages(self.stack.destination) == 0, "outbox verify sent a message to a destination.")


def alarm_topic(emulator: Emulator, name: str) -> str:
    """A topic with a confirmed subscriber."""
    sns, sqs = emulator.client("sns"), emulator.client("sqs")
    topic = str(sns.create_topic(Name=f"alarms-of-{name}")["TopicArn"])
    pager = sqs.create_queue(QueueName=f"pager-of-{name}")["QueueUrl"]
    arn = sqs.get_queue_attributes(QueueUrl=pager, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    allowed = policy(Principal={"Service": "sns.amazonaws.com"}, Action="sqs:SendMessage", Resource=arn)
    sqs.set_queue_attributes(QueueUrl=pager, Attributes={"Policy": allowed})
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=arn)
    return topic


@contextmanager
def verifying_a_new_stack(emulator: Emulator, build: Build) -> Generator[None]:
    """Verifies a stack with the default timer. That waits a minute for the first run, so the caller's checks run meanwhile."""
    defaults = {"WakeUp": "false", "Schedule": "rate(1 minute)", "AlarmTopicArn": alarm_topic(emulator, "timed")}
    with deployed(emulator, build, "timed", **defaults) as stack, ThreadPoolExecutor(1) as beside:
        verified = beside.submit(Operator(stack, build.migrator).passes, "with the timer's next run")
        yield
        verified.result()
        step("outbox verify passes on a new stack with the default timer, within two minutes")


def check_planted_faults(emulator: Emulator, build: Build) -> None:
    emulator.client("s3").create_bucket(Bucket="archive-of-verified")
    parameters = {"AlarmTopicArn": alarm_topic(emulator, "verified"), "ArchiveLocation": "s3://archive-of-verified/purged"}
    with deployed(emulator, build, "verified", **parameters) as stack:
        operator = Operator(stack, build.migrator)
        began = time.monotonic()
        operator.passes("after a wake")
        step(f"outbox verify passes on a stack with wake-ups, in {time.monotonic() - began:.1f} s")
        for plant, subject, cause in FAULTS:
            with plant(stack):
                findings = operator.report(1)["findings"]
            problems = [(it["subject"], it["advice"]) for it in findings if it["severity"] == "problem"]
            is_named = any(subject == named and cause in advice for named, advice in problems)
            expect(is_named, f"outbox verify did not say {subject}: {cause}, but {problems}")
        step(f"It names the cause of {len(FAULTS)} planted faults")
        operator.passes("after a wake")
        waiting = stack.sql("SELECT count(*) FROM outbox.message WHERE dispatched_at IS NULL")
        expect(waiting == 0, f"{waiting} probes were left in the outbox.")
        mistyped = Operator(stack, build.migrator, "verified-x").run("verified-x")
        expect(mistyped.returncode == 2 and "there is no stack" in mistyped.stderr, f"for another name: {mistyped}")
        step("It passes again once they are repaired, and has left no probe behind")


@contextmanager
def changed_by_sql(stack: WakeStack, change: str, undo: str) -> Planted:
    stack.sql(change)
    yield
    stack.sql(undo)


@contextmanager
def denied(stack: WakeStack, function: str, action: str, resource: str) -> Planted:
    iam = stack.emulator.client("iam")
    role = stack.functions.get_function_configuration(FunctionName=f"{stack.stack.name}-{function}")["Role"].split("/")[-1]
    denial = policy(Effect="Deny", Action=action, Resource=resource)
    iam.put_role_policy(RoleName=role, PolicyName="planted", PolicyDocument=denial)
    yield
    iam.delete_role_policy(RoleName=role, PolicyName="planted")


def a_missing_database_grant(stack: WakeStack) -> AbstractContextManager[None]:
    right = "DELETE ON outbox.message"
    return changed_by_sql(stack, f"REVOKE {right} FROM outbox_admin", f"GRANT {right} TO outbox_admin")


def a_missing_grant_to_send(stack: WakeStack) -> AbstractContextManager[None]:
    return denied(stack, "relay", "sqs:SendMessage", stack.attributes(stack.destination, ["QueueArn"])["QueueArn"])


def a_missing_grant_to_archive(stack: WakeStack) -> AbstractContextManager[None]:
    return denied(stack, "purge", "s3:PutObject", "*")


def a_schema_that_is_behind(stack: WakeStack) -> AbstractContextManager[None]:
    current = stack.sql("SELECT pg_get_functiondef('outbox.installed_version'::regproc)")
    version = stack.sql("SELECT outbox.schema_version()")
    return changed_by_sql(stack, current.replace(str(version), str(version - 1)), current)


def a_missing_grant_that_only_a_look_shows(stack: WakeStack) -> AbstractContextManager[None]:
    """AWS may refuse an empty request before it checks the permission to send. The stack grants both together."""
    return denied(stack, "relay", "sqs:GetQueueAttributes", stack.attributes(stack.destination, ["QueueArn"])["QueueArn"])


@contextmanager
def a_topic_with_the_key_of_aws(stack: WakeStack) -> Planted:
    sns, topic = stack.emulator.client("sns"), alarm_topic(stack.emulator, stack.stack.name)
    sns.set_topic_attributes(TopicArn=topic, AttributeName="KmsMasterKeyId", AttributeValue="alias/aws/sns")
    yield
    sns.set_topic_attributes(TopicArn=topic, AttributeName="KmsMasterKeyId", AttributeValue="")


@contextmanager
def a_disabled_schedule(stack: WakeStack) -> Planted:
    scheduler = stack.emulator.client("scheduler")
    found = scheduler.get_schedule(Name=stack.relay, GroupName=f"{stack.stack.name}-outbox")
    schedule = {key: found[key] for key in ["Name", "GroupName", "ScheduleExpression", "Target", "FlexibleTimeWindow"]}
    scheduler.update_schedule(**schedule, State="DISABLED")
    yield
    scheduler.update_schedule(**schedule, State="ENABLED")


@contextmanager
def a_disabled_wake_source(stack: WakeStack) -> Planted:
    [source] = stack.functions.list_event_source_mappings(FunctionName=stack.relay)["EventSourceMappings"]
    stack.functions.update_event_source_mapping(UUID=source["UUID"], Enabled=False)
    yield
    stack.functions.update_event_source_mapping(UUID=source["UUID"], Enabled=True)


@contextmanager
def a_paused_outbox(stack: WakeStack) -> Planted:
    """Without the wake source the program starts the run itself, so the test needn't wait for a wake in vain."""
    admin = stack.outputs["AdminFunction"]
    stack.functions.invoke(FunctionName=admin, Payload=json.dumps({"command": "pause", "reason": "planted"}))
    with a_disabled_wake_source(stack):
        yield
    stack.functions.invoke(FunctionName=admin, Payload=json.dumps({"command": "resume", "reason": "repaired", "yes": True}))


@contextmanager
def a_deleted_destination(stack: WakeStack) -> Planted:
    stack.sqs.delete_queue(QueueUrl=stack.destination)
    yield
    stack.create_destination()


@contextmanager
def a_failed_run(stack: WakeStack) -> Planted:
    stack.sqs.send_message(QueueUrl=stack.outputs["FailureQueue"], MessageBody="{}")
    yield
    stack.sqs.purge_queue(QueueUrl=stack.outputs["FailureQueue"])


@contextmanager
def an_alarm_that_is_on(stack: WakeStack) -> Planted:
    cloudwatch, name = stack.emulator.client("cloudwatch"), f"{stack.stack.name}-dead-messages"
    cloudwatch.set_alarm_state(AlarmName=name, StateValue="ALARM", StateReason="planted")
    yield
    cloudwatch.set_alarm_state(AlarmName=name, StateValue="OK", StateReason="repaired")


@contextmanager
def a_topic_without_a_subscriber(stack: WakeStack) -> Planted:
    sns = stack.emulator.client("sns")
    topic = alarm_topic(stack.emulator, stack.stack.name)
    for subscription in sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]:
        sns.unsubscribe(SubscriptionArn=subscription["SubscriptionArn"])
    yield
    alarm_topic(stack.emulator, stack.stack.name)


# Each fault, with the subject of the problem that must name it, and words of its cause or cure.
FAULTS: list[tuple[Callable[[WakeStack], AbstractContextManager[None]], str, str]] = [
    (a_missing_database_grant, "admin function", "DELETE"),
    (a_missing_grant_to_send, "relay function", "sqs:SendMessage"),
    (a_missing_grant_that_only_a_look_shows, "relay function", "QueueArns"),
    (a_missing_grant_to_archive, "purge function", "AccessDenied"),
    (a_schema_that_is_behind, "admin function", "outbox --via verified-admin migrate"),
    (a_disabled_schedule, "relay schedule", "it is disabled"),
    (a_disabled_wake_source, "wake source", "update-event-source-mapping --enabled"),
    (a_paused_outbox, "probe", "planted; ask the pause's owner"),
    (a_deleted_destination, "relay function", "destination bench"),
    (a_failed_run, "failure queue", "aws sqs purge-queue"),
    (an_alarm_that_is_on, "alarms", "dead-messages is on"),
    (a_topic_with_the_key_of_aws, "alarm topic", "alias/aws/sns"),
    (a_topic_without_a_subscriber, "alarm topic", "aws sns subscribe"),
]
