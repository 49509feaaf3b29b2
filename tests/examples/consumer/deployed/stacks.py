"""Deploys the consumers' templates to the emulator of `make e2e`, which enforces IAM policies."""

import io
import os
import re
import subprocess
import tempfile
import unittest
import zipfile
from functools import cache
from pathlib import Path
from typing import Any
from uuid import uuid4

from deployment import CAPABILITIES, Stack
from emulator import Emulator
from steps import eventually

CHECKOUT = Path(__file__).resolve().parents[4]
QUEUE, PYTHON, RUST = "queue.yaml", "python/template.yaml", "template.yaml"


@cache
def emulator() -> Emulator:
    """It runs until the test module ends."""
    unittest.addModuleCleanup(emulator.cache_clear)
    folder = Path(unittest.enterModuleContext(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
    return unittest.enterModuleContext(Emulator(folder).running())


def client(service: str) -> Any:
    return emulator().client(service)


def new_name() -> str:
    return f"billing-{uuid4().hex[:8]}"


def new_topic(*, fifo: bool = False) -> str:
    options = {"Name": f"{new_name()}.fifo", "Attributes": {"FifoTopic": "true"}} if fifo else {"Name": new_name()}
    return str(client("sns").create_topic(**options)["TopicArn"])


def todays(name: str) -> str:
    return (CHECKOUT / "examples/consumer" / name).read_text("utf-8")


def released(name: str) -> str:
    command = ["git", "-C", str(CHECKOUT), "show", f"{os.environ['RELEASE_WITH_QUEUES']}:examples/consumer/{name}"]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout


def with_code(template: str, folder: Path | None = None) -> str:
    """The template as `sam package` writes it. Without a folder, the function has no code."""
    content, bucket = io.BytesIO(), new_name()
    with zipfile.ZipFile(content, "w") as archive:
        archive.writestr("bootstrap", "")
        if folder:
            for path in folder.rglob("*"):
                archive.write(path, path.relative_to(folder))
    client("s3").create_bucket(Bucket=bucket)
    client("s3").put_object(Bucket=bucket, Key="code.zip", Body=content.getvalue())
    return re.sub(r"CodeUri: .*", f"CodeUri: s3://{bucket}/code.zip", template)


def create(template: str, **parameters: str) -> Stack:
    stack = Stack(client, new_name())
    stack.cloudformation.create_stack(**request(stack, template, parameters))
    assert eventually("the stack is created", 120, stack.settled) == "CREATE_COMPLETE", stack.reasons()
    return stack


def update(stack: Stack, template: str, **parameters: str) -> None:
    stack.cloudformation.update_stack(**request(stack, template, parameters))
    assert eventually("the stack is updated", 120, stack.settled) == "UPDATE_COMPLETE", stack.reasons()


def request(stack: Stack, template: str, parameters: dict[str, str]) -> dict[str, Any]:
    values = [{"ParameterKey": key, "ParameterValue": value} for key, value in parameters.items()]
    return {"StackName": stack.name, "TemplateBody": template, "Parameters": values, "Capabilities": CAPABILITIES}


def attributes(queue_url: str) -> dict[str, str]:
    return dict(client("sqs").get_queue_attributes(QueueUrl=queue_url, AttributeNames=["All"])["Attributes"])


def alarms(stack: Stack) -> list[dict[str, Any]]:
    names = stack.resources().get("AWS::CloudWatch::Alarm", [])
    return [alarm for alarm in client("cloudwatch").describe_alarms()["MetricAlarms"] if alarm["AlarmName"] in names]
