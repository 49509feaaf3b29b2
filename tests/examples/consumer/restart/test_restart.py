"""Each example takes a real relay's messages from the emulator's queue, while its database restarts."""

import json
import os
import runpy
import subprocess
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch
from urllib.request import Request, urlopen
from uuid import uuid4

import psycopg
from postgres import running_postgres
from runtime import TIMEOUT_SECONDS, Invoke, running_function

HERE = Path(__file__).parent
EXAMPLES = HERE / "../../../../examples/consumer"
ORDERS = 15


def sqs(action: str, **request: object) -> Any:
    headers = {"X-Amz-Target": f"AmazonSQS.{action}", "Content-Type": "application/x-amz-json-1.0"}
    with urlopen(Request(os.environ["AWS_ENDPOINT_URL"], json.dumps(request).encode(), headers), timeout=TIMEOUT_SECONDS) as response:
        return json.loads(response.read() or "{}")


def lambda_record(message: dict[str, Any]) -> dict[str, object]:
    attributes = message["MessageAttributes"].items()
    return {
        "messageId": message["MessageId"],
        "body": message["Body"],
        "messageAttributes": {name: {"dataType": it["DataType"], "stringValue": it["StringValue"]} for name, it in attributes},
        "eventSource": "aws:sqs",
        "eventSourceARN": "arn:aws:sqs:us-east-1:000000000000:orders",
    }


class Restart(unittest.TestCase):
    def setUp(self) -> None:
        stack = ExitStack()
        self.addCleanup(stack.close)
        self.postgres = stack.enter_context(running_postgres())
        self.queue = sqs("CreateQueue", QueueName=f"restart-{uuid4()}", Attributes={"VisibilityTimeout": "600"})["QueueUrl"]
        stack.callback(sqs, "DeleteQueue", QueueUrl=self.queue)

        self.outbox("migrate")
        self.sql((EXAMPLES / "schema.sql").read_text())
        self.sql("CREATE ROLE consumer LOGIN IN ROLE outbox_consumer; GRANT SELECT, INSERT, UPDATE ON revenue TO consumer")
        self.sql("GRANT USAGE ON SCHEMA outbox TO consumer")
        self.url = self.postgres.url("consumer")

        # Each order is sent twice, as by a relay that crashed before its marks.
        order = "json_build_object('customer', 'ada', 'cents', n)"
        self.sql(f"SELECT outbox.enqueue('orders', 'order.placed.v1', {order}) FROM generate_series(1, {ORDERS}) AS n")
        self.outbox("relay", "--until-drained")
        self.sql("UPDATE outbox.message SET dispatched_at = NULL, locked_until = NULL, claim_token = NULL")
        self.outbox("relay", "--until-drained")

    def test_python(self) -> None:
        context = SimpleNamespace(get_remaining_time_in_millis=lambda: TIMEOUT_SECONDS * 1000)
        with patch.dict(os.environ, DATABASE_URL=self.url):
            handler = runpy.run_path(str(EXAMPLES / "python/consumer.py"))["handler"]
            self.assert_survives(lambda event: handler(event, context))

    def test_typescript(self) -> None:
        command = ["node", str(HERE / "bootstrap.mjs"), os.environ["TYPESCRIPT_CONSUMER"]]
        with running_function(command, {"DATABASE_URL": self.url}) as invoke:
            self.assert_survives(invoke)

    def test_rust(self) -> None:
        with running_function([f"{os.environ['PROGRAMS']}/consumer"], {"OUTBOX_DATABASE_URL": self.url}) as invoke:
            self.assert_survives(invoke)

    def assert_survives(self, invoke: Invoke) -> None:
        n_done = self.deliver(invoke)
        self.assertGreater(n_done, 0)

        # The database stops in the middle of a handler.
        self.sql("""CREATE FUNCTION hang() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); END';
                    CREATE TRIGGER hang AFTER UPDATE ON revenue EXECUTE FUNCTION hang()""")
        with ThreadPoolExecutor() as threads:
            delivery = threads.submit(self.deliver, invoke)
            while not self.sql("SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'"):
                self.assertFalse(delivery.done(), "the batch ended before its handler hung")
                time.sleep(0.05)
            self.postgres.stop()
            self.assertEqual(delivery.result(), 0)
        self.assertEqual(self.deliver(invoke), 0, "acknowledged without a database")

        self.postgres.start()
        self.sql("DROP TRIGGER hang ON revenue")
        n_done += self.deliver(invoke)

        # It also restarts between two batches, which leaves a dead idle connection.
        self.postgres.stop()
        self.postgres.start()
        for _ in range(ORDERS):
            if n_done < 2 * ORDERS:
                n_done += self.deliver(invoke)

        self.assertEqual(n_done, 2 * ORDERS)
        self.assertEqual(self.sql("SELECT n_orders, cents FROM revenue"), [(ORDERS, sum(range(ORDERS + 1)))])
        self.assertEqual(self.sql("SELECT count(expires_at) FROM outbox.inbox"), [(ORDERS,)])

    def deliver(self, invoke: Invoke) -> int:
        """Delivers a batch as Lambda's trigger does, and returns how many messages were acknowledged."""
        reply = sqs("ReceiveMessage", QueueUrl=self.queue, MaxNumberOfMessages=5, WaitTimeSeconds=20, MessageAttributeNames=["All"])
        batch = reply["Messages"]
        response = invoke({"Records": [lambda_record(message) for message in batch]})
        failed = {failure["itemIdentifier"] for failure in response["batchItemFailures"]}

        for message in batch:
            if message["MessageId"] in failed:
                sqs("ChangeMessageVisibility", QueueUrl=self.queue, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=0)
            else:
                sqs("DeleteMessage", QueueUrl=self.queue, ReceiptHandle=message["ReceiptHandle"])
        return len(batch) - len(failed)

    def outbox(self, *arguments: str) -> None:
        settings = {"OUTBOX_DATABASE_URL": self.postgres.url(), "OUTBOX_DESTINATIONS": json.dumps({"orders": self.queue})}
        subprocess.run([f"{os.environ['PROGRAMS']}/outbox", *arguments], env=os.environ | settings, check=True, timeout=TIMEOUT_SECONDS)

    def sql(self, statement: str) -> list[tuple[Any, ...]]:
        with psycopg.connect(self.postgres.url(), autocommit=True) as connection:
            cursor = connection.execute(statement.encode())
            return cursor.fetchall() if cursor.description else []
