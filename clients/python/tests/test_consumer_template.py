"""Runs the entry point of the consumer's template for Python, with its secret on LocalStack."""

import logging
import os
import re
import runpy
import sys
import time
from pathlib import Path

import boto3
import pytest

from . import servers

FOLDER = servers.CHECKOUT / "examples/consumer/python"
CONSUMER = """
import os

at_import = os.environ["DATABASE_URL"]

def handler(event, context):
    return event, context, at_import, os.environ["DATABASE_URL"]
"""


def test_the_url_comes_from_the_secret_and_follows_a_new_password(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, caplog: pytest.LogCaptureFixture, request: pytest.FixtureRequest
) -> None:
    template, old, new = (FOLDER / "template.yaml").read_text("utf-8"), "postgres://app:old@db/app", "postgres://app:new@db/app"
    [(module, function)] = re.findall(r"Handler: (\w+)\.(\w+)", template)
    [variable] = re.findall(r"([A-Z_]+): !Ref DatabaseUrlSecretArn", template)
    assert "resolve:secretsmanager" not in template

    secrets = boto3.client("secretsmanager", endpoint_url=os.environ["AWS_ENDPOINT_URL"])
    arn = secrets.create_secret(Name=servers.scratch_name(), SecretString=f"{old}\n")["ARN"]
    request.addfinalizer(lambda: secrets.delete_secret(SecretId=arn, ForceDeleteWithoutRecovery=True))
    request.addfinalizer(lambda: sys.modules.pop("consumer", None))
    (tmp_path / "consumer.py").write_text(CONSUMER, "utf-8")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv(variable, arn)
    monkeypatch.setenv("DATABASE_URL", "")
    caplog.set_level(logging.NOTSET, "botocore")  # So that the test's end restores it.
    caplog.set_level(logging.DEBUG)

    handler = runpy.run_path(str(FOLDER / f"{module}.py"))[function]
    assert handler("event", "context") == ("event", "context", old, old)

    secrets.put_secret_value(SecretId=arn, SecretString=new)
    monotonic = time.monotonic
    with monkeypatch.context() as later:
        later.setattr(time, "monotonic", lambda: monotonic() + 60)
        assert handler("event", "context")[-1] == new
    assert "@db" not in caplog.text
