"""Stacks in two regions, and the update of a released stack. No function runs, so these need no database."""

import base64
import hashlib
import io
import os
import re
import subprocess
import zipfile
from functools import partial
from typing import Any

from deployment import CAPABILITIES, TEMPLATE, Stack
from emulator import REGION, Emulator, client
from steps import eventually, expect, step

QUEUE = f"arn:aws:sqs:{REGION}:000000000000:orders"
PARAMETERS = {
    "DatabaseHost": "127.0.0.1",
    "DatabaseName": "shop",
    "AlarmTopicArn": "none",
    "DatabaseResourceId": "db-ABC",
    "RelayDatabaseUser": "outbox_relay_login",
    "AdminDatabaseUser": "outbox_admin_login",
    "Destinations": f'{{"orders": "{QUEUE}"}}',
    "QueueArns": QUEUE,
    "ScheduleState": "DISABLED",
    "WakeUp": "true",
}


def check_stacks(emulator: Emulator) -> None:
    two_regions_take_the_same_stack_name(emulator)
    an_update_keeps_queues_functions_and_roles(emulator)


def two_regions_take_the_same_stack_name(emulator: Emulator) -> None:
    stacks = [create(emulator, region, "twin", TEMPLATE.read_text()) for region in (REGION, "eu-west-1")]
    # MiniStack keeps dashboards by region, so it would not refuse the second one as AWS does.
    for kind in ("AWS::CloudWatch::Dashboard", "AWS::IAM::Role", "AWS::IAM::ManagedPolicy"):
        one, other = (set(stack.resources()[kind]) for stack in stacks)
        expect(one.isdisjoint(other), f"both regions have the {kind} {one & other}.")
    for stack in stacks:
        stack.delete()
    step("Two regions have a stack of the same name, and share no role, policy or dashboard")


def an_update_keeps_queues_functions_and_roles(emulator: Emulator) -> None:
    release = os.environ["LAST_RELEASE"]
    stack = create(emulator, REGION, "released", template_of(release))
    sqs, failures = stack.client("sqs"), stack.outputs()["FailureQueue"]
    sqs.send_message(QueueUrl=failures, MessageBody="kept")
    before = stack.resources()

    code = update(stack, TEMPLATE.read_text())
    after = stack.resources()
    for kind in ("AWS::SQS::Queue", "AWS::Lambda::Function", "AWS::IAM::Role"):
        expect(set(before[kind]) <= set(after[kind]), f"the update has turned {before[kind]} into {after[kind]}.")
    messages = sqs.receive_message(QueueUrl=failures).get("Messages", [])
    expect([message["Body"] for message in messages] == ["kept"], "the update has emptied the failure queue.")
    relay = stack.client("lambda").get_function_configuration(FunctionName="released-relay")
    expect(relay["CodeSha256"] == base64.b64encode(hashlib.sha256(code).digest()).decode(), "the update has not reached the relay.")
    stack.delete()
    leftovers = stack.leftovers()
    expect(not leftovers, f"the updated stack has left behind: {leftovers}")
    step(f"A stack of {release} is updated, and keeps its queues, functions and roles")


def template_of(commit: str) -> str:
    return subprocess.check_output(["git", "show", f"{commit}:./{TEMPLATE.name}"], cwd=TEMPLATE.parent, text=True)


def create(emulator: Emulator, region: str, name: str, template: str) -> Any:
    stack = Stack(partial(client, endpoint=emulator.endpoint, region=region), name)
    s3, bucket = stack.client("s3"), bucket_of(stack)
    location = {} if region == "us-east-1" else {"CreateBucketConfiguration": {"LocationConstraint": region}}
    s3.create_bucket(Bucket=bucket, **location)
    s3.put_object(Bucket=bucket, Key="old.zip", Body=zipped("old"))
    stack.create(with_code(template, f"{bucket}/old.zip"), PARAMETERS, bucket)
    return stack


def update(stack: Any, template: str) -> bytes:
    """As `sam deploy` does it: every parameter that the stack has keeps its value. Returns the functions' new code."""
    s3, bucket, code = stack.client("s3"), bucket_of(stack), zipped("new")
    s3.put_object(Bucket=bucket, Key="new.zip", Body=code)
    s3.put_object(Bucket=bucket, Key="new.yaml", Body=with_code(template, f"{bucket}/new.zip").encode())
    kept = stack.cloudformation.describe_stacks(StackName=stack.name)["Stacks"][0]["Parameters"]
    stack.cloudformation.update_stack(
        StackName=stack.name,
        TemplateURL=f"{s3.meta.endpoint_url}/{bucket}/new.yaml",
        Parameters=[{"ParameterKey": parameter["ParameterKey"], "UsePreviousValue": True} for parameter in kept],
        Capabilities=CAPABILITIES,
    )
    state = eventually("the stack is updated", 120, stack.settled)
    expect(state == "UPDATE_COMPLETE", f"the stack is {state}:\n{stack.reasons()}")
    return code


def zipped(bootstrap: str) -> bytes:
    code = io.BytesIO()
    with zipfile.ZipFile(code, "w") as archive:
        archive.writestr("bootstrap", bootstrap)
    return code.getvalue()


def bucket_of(stack: Any) -> str:
    return f"code-{stack.name}-{stack.cloudformation.meta.region_name}"


def with_code(template: str, location: str) -> str:
    return re.sub(r"CodeUri: \S+", f"CodeUri: s3://{location}", template)
