"""Runs the template's inline migration handler, with the real boto3, against a scripted AWS on the loopback."""

import json
import os
import threading
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

from samtranslator.yaml_helper import yaml_parse

RESOURCES = yaml_parse((Path(__file__).parents[2] / "infra/template.yaml").read_text(encoding="utf-8"))["Resources"]
FUNCTION = RESOURCES["MigrationFunction"]["Properties"]
IDS = {"StackId": "arn:aws:cloudformation:eu-west-1:123456789012:stack/outbox/1", "RequestId": "2", "LogicalResourceId": "Migration"}
# CloudFormation passes numbers as text.
PROPERTIES = {"AdminFunction": "outbox-admin", "SchemaVersion": "27"}

READY = {"ready": True, "outboxes": 1, "changed": 1}
UNFINISHED = {"errorType": "out_of_time", "errorMessage": "migrate reached the function's time limit"}
DENIED = {"Message": "not authorized to perform: lambda:InvokeFunction"}
PENDING = {"message": "The function is currently in the following state: Pending"}
OLD_CODE = {"errorType": "usage", "errorMessage": "not a command: unknown field `deploy`"}
OTHER_CODE = {"errorType": "other_release", "errorMessage": "the deploy expects schema version 27"}
SILENCE = {"sent": "never"}


class Aws(ThreadingHTTPServer):
    """CloudFormation, Lambda, and the bucket that takes the answer."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Request)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.stack_status: str | None = "UPDATE_IN_PROGRESS"
        self.replies: list[dict[str, Any]] = []
        self.n_lost_answers = 0
        self.invocations: list[tuple[str, object]] = []
        self.answers: list[bytes] = []


class Request(BaseHTTPRequestHandler):
    @property
    def aws(self) -> Aws:
        assert isinstance(self.server, Aws)
        return self.server

    def do_POST(self) -> None:
        body = self.body()
        if self.path.endswith("/invocations"):
            self.aws.invocations.append((self.path.split("/")[-2], json.loads(body)))
            self.invoke(self.aws.replies.pop(0))
        elif self.aws.stack_status:
            stacks = f"<Stacks><member><StackStatus>{self.aws.stack_status}</StackStatus></member></Stacks>"
            self.reply(200, f"<DescribeStacksResponse><DescribeStacksResult>{stacks}</DescribeStacksResult></DescribeStacksResponse>")
        else:
            self.reply(403, "<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>")

    def invoke(self, reply: dict[str, Any]) -> None:
        if reply is SILENCE:
            self.rfile.read()  # Until the caller hangs up.
        elif reply is DENIED:
            self.reply(403, json.dumps(reply), ("X-Amzn-ErrorType", "AccessDeniedException"))
        elif reply is PENDING:
            self.reply(409, json.dumps(reply), ("X-Amzn-ErrorType", "ResourceConflictException"))
        elif "errorType" in reply:
            self.reply(200, json.dumps(reply), ("X-Amz-Function-Error", "Unhandled"))
        else:
            self.reply(200, json.dumps(reply))

    def do_PUT(self) -> None:
        body = self.body()
        if self.headers["Content-Type"]:
            self.reply(403, "SignatureDoesNotMatch")
        elif self.aws.n_lost_answers:
            self.aws.n_lost_answers -= 1
            self.reply(503, "SlowDown")
        else:
            self.aws.answers.append(body)
            self.reply(200, "")

    def body(self) -> bytes:
        return self.rfile.read(int(self.headers["Content-Length"]))

    def reply(self, status: int, text: str, *headers: tuple[str, str]) -> None:
        self.send_response_only(status)
        for name, value in [("Content-Length", str(len(text))), ("Connection", "close"), *headers]:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(text.encode())


class Handler(unittest.TestCase):
    def setUp(self) -> None:
        self.aws = self.enterContext(Aws())
        threading.Thread(target=self.aws.serve_forever, args=(0.01,)).start()
        self.addCleanup(self.aws.shutdown)
        environment = {
            "AWS_ENDPOINT_URL": self.aws.url,
            "AWS_DEFAULT_REGION": "eu-west-1",
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        self.enterContext(mock.patch.dict(os.environ, environment, clear=True))
        self.sleep = self.enterContext(mock.patch("time.sleep"))

    def deploy(self, kind: str, *replies: dict[str, Any], seconds: float = 900, each: float = 100, has_version: bool = True) -> str:
        """Returns the answer's status and reason. The handler must ask for exactly these replies. Each takes `each` seconds."""
        self.sleep.reset_mock()
        self.aws.replies, self.aws.invocations, self.aws.answers = list(replies), [], []
        module: dict[str, Any] = {}
        exec(FUNCTION["Code"]["ZipFile"], module)
        properties = PROPERTIES if has_version else {"AdminFunction": "outbox-admin"}
        event = {**IDS, "RequestType": kind, "ResponseURL": self.aws.url, "ResourceProperties": properties}
        context = SimpleNamespace(get_remaining_time_in_millis=lambda: (seconds - self.slept() - each * len(self.aws.invocations)) * 1000)
        module[FUNCTION["Handler"].removeprefix("index.")](event, context)

        request = {"command": "migrate", "deploy": True} | ({"schema_version": 27} if has_version else {})
        self.assertEqual(self.aws.invocations, [("outbox-admin", request)] * len(replies))
        [body] = self.aws.answers
        self.assertLessEqual(len(body), 4096)
        answer = json.loads(body)
        self.assertEqual(answer, {**IDS, "PhysicalResourceId": "migration", "Status": mock.ANY, "Reason": mock.ANY})
        return f"{answer['Status']}: {answer['Reason']}"

    def slept(self) -> float:
        return sum(call.args[0] for call in self.sleep.call_args_list)

    def test_a_create_and_an_update_migrate_once(self) -> None:
        for kind in ("Create", "Update"):
            self.aws.stack_status = f"{kind.upper()}_IN_PROGRESS"
            self.assertRegex(self.deploy(kind, READY), "^SUCCESS")

    def test_a_delete_calls_nothing(self) -> None:
        self.aws.stack_status = None
        self.assertRegex(self.deploy("Delete"), "^SUCCESS")

    def test_a_rollback_succeeds_without_the_admin_function(self) -> None:
        self.aws.stack_status = "UPDATE_ROLLBACK_IN_PROGRESS"
        self.assertRegex(self.deploy("Update"), "^SUCCESS")

    def test_the_properties_of_release_0_12_name_no_version(self) -> None:
        self.aws.stack_status = "UPDATE_IN_PROGRESS"
        self.assertRegex(self.deploy("Update", READY, has_version=False), "^SUCCESS")

    def test_nothing_is_migrated_if_a_rollback_cannot_be_ruled_out(self) -> None:
        self.aws.stack_status = None
        self.assertRegex(self.deploy("Update", seconds=120), "^FAILED.*AccessDenied.*DescribeStacks")

    def test_a_failed_migration_fails_the_deploy_with_its_cause(self) -> None:
        failure = {"errorType": "not_ready", "errorMessage": "the login shop does not exist"}
        self.assertRegex(self.deploy("Update", failure), "^FAILED.*the login shop does not exist")

    def test_only_a_reply_that_says_ready_is_a_success(self) -> None:
        for reply in ({}, {"ready": False}, {"ready": "false"}):
            self.assertRegex(self.deploy("Update", reply), "^FAILED.*outbox-admin did not report")

    def test_a_long_cause_is_cut_to_fit(self) -> None:
        failure = {"errorType": "not_ready", "errorMessage": "the cause " + "😀" * 9000}
        self.assertRegex(self.deploy("Update", failure), "^FAILED.*the cause 😀")

    def test_unfinished_steps_are_continued_while_there_is_time(self) -> None:
        self.assertRegex(self.deploy("Update", UNFINISHED, UNFINISHED, READY), "^SUCCESS")
        self.assertRegex(self.deploy("Update", UNFINISHED, UNFINISHED, seconds=250), "^FAILED.*Deploy again")

    def test_a_migration_that_outlasts_the_handler_is_reported_and_not_started_twice(self) -> None:
        self.assertRegex(self.deploy("Update", SILENCE, seconds=61), "^FAILED.*Deploy again")

    def test_a_new_permission_is_awaited_and_a_missing_one_is_named(self) -> None:
        self.assertRegex(self.deploy("Create", DENIED, READY), "^SUCCESS")
        self.assertRegex(self.deploy("Create", *[DENIED] * 5, seconds=110, each=0), "^FAILED.*lambda:InvokeFunction")

    def test_a_function_that_is_pending_for_minutes_is_awaited(self) -> None:
        self.assertRegex(self.deploy("Create", *[PENDING] * 30, READY, each=0), "^SUCCESS")
        self.assertEqual(self.slept(), 150)

    def test_the_previous_code_is_awaited_until_the_deadline_and_then_named(self) -> None:
        for previous in (OLD_CODE, OTHER_CODE):
            self.assertRegex(self.deploy("Update", previous, previous, READY), "^SUCCESS")
            self.assertRegex(self.deploy("Update", *[previous] * 5, seconds=110, each=0), "^FAILED.*outbox-admin .* schema 27")

    def test_a_lost_answer_is_sent_again(self) -> None:
        self.aws.n_lost_answers = 2
        self.assertRegex(self.deploy("Update", READY), "^SUCCESS")

    def test_cloudformation_waits_longer_than_the_handler_can_take(self) -> None:
        queued = RESOURCES["MigrationInvokeConfig"]["Properties"]["MaximumEventAgeInSeconds"]
        self.assertGreater(RESOURCES["Migration"]["Properties"]["ServiceTimeout"], queued + FUNCTION["Timeout"])


if __name__ == "__main__":
    unittest.main()
