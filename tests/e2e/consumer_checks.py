"""The guide's consumer as a function on MiniStack, behind a queue's trigger that lacks ReportBatchItemFailures."""

import glob
import io
import json
import re
import zipfile
from contextlib import closing
from pathlib import Path
from typing import Any
from uuid import uuid4

from emulator import Emulator
from postgres import Postgres
from steps import eventually, expect, step

CHECKOUT = Path(__file__).resolve().parents[2]
NAME = "guide-consumer"
ORDERS = [1, 2, 3]


def check_guides_consumer(emulator: Emulator, program: str) -> None:
    folder = emulator.home.parent / "consumer"
    folder.mkdir()
    sqs, functions = emulator.client("sqs"), emulator.client("lambda")
    with Postgres(folder).running() as database:
        database.migrate(program)
        execute(database, "CREATE TABLE invoice (order_id int CONSTRAINT fault CHECK (order_id <> 2), amount int)")
        queue = sqs.create_queue(QueueName=NAME, Attributes={"VisibilityTimeout": "30"})["QueueUrl"]
        for order in ORDERS:
            values = {"message_id": str(uuid4()), "message_type": "order.placed.v1"}
            attributes = {name: {"DataType": "String", "StringValue": value} for name, value in values.items()}
            sqs.send_message(QueueUrl=queue, MessageBody=json.dumps({"id": order, "amount": 30}), MessageAttributes=attributes)
        trigger = create_function_on(emulator, queue, database.environment()["OUTBOX_DATABASE_URL"])
        try:
            eventually("the first batch has ended", 90, lambda: result_of(functions, trigger).startswith(("OK", "FAILED")))
            expect(invoices(database) == [1, 3], f"with one failing order, the invoices are {invoices(database)}.")
            expect(n_messages(sqs, queue) > 0, "the trigger has deleted the message that failed.")

            execute(database, "ALTER TABLE invoice DROP CONSTRAINT fault")
            eventually("the queue is empty", 120, lambda: n_messages(sqs, queue) == 0)
            expect(invoices(database) == ORDERS, f"after the fault, the invoices are {invoices(database)}.")
        finally:
            functions.delete_event_source_mapping(UUID=trigger)
            functions.delete_function(FunctionName=NAME)
    step("Behind a default trigger, the guide's consumer keeps a failing message, and bills each order once")


def create_function_on(emulator: Emulator, queue: str, database_url: str) -> str:
    """Returns the trigger's id."""
    iam, functions = emulator.client("iam"), emulator.client("lambda")
    queue_arn = emulator.client("sqs").get_queue_attributes(QueueUrl=queue, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    trust = allowing("sts:AssumeRole", Principal={"Service": "lambda.amazonaws.com"})
    role = iam.create_role(RoleName=NAME, AssumeRolePolicyDocument=trust)
    iam.put_role_policy(RoleName=NAME, PolicyName="queue", PolicyDocument=allowing("sqs:*", Resource=queue_arn))
    functions.create_function(
        FunctionName=NAME,
        Runtime="python3.15",
        Handler="consumer.handler",
        Role=role["Role"]["Arn"],
        Code={"ZipFile": zipped_consumer()},
        Timeout=30,
        Environment={"Variables": {"DATABASE_URL": database_url}},
    )
    return str(functions.create_event_source_mapping(FunctionName=NAME, EventSourceArn=queue_arn)["UUID"])


def allowing(action: str, **fields: object) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": action, **fields}]})


def zipped_consumer() -> bytes:
    """MiniStack runs a function with its own Python, which has psycopg."""
    code, *_ = re.findall(r"^```python\n(.*?)^```$", (CHECKOUT / "docs/guides/consumers.md").read_text("utf-8"), re.MULTILINE | re.DOTALL)
    sources, content = CHECKOUT / "clients/python/src", io.BytesIO()
    with zipfile.ZipFile(content, "w") as archive:
        archive.writestr("consumer.py", code)
        for name in glob.glob("outbox_client/**", root_dir=sources, recursive=True):  # Unlike rglob, it follows the link to the migrations.
            archive.write(sources / name, name)
    return content.getvalue()


def result_of(functions: Any, trigger: str) -> str:
    return str(functions.get_event_source_mapping(UUID=trigger).get("LastProcessingResult"))


def n_messages(sqs: Any, queue: str) -> int:
    names = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"]
    return sum(int(count) for count in sqs.get_queue_attributes(QueueUrl=queue, AttributeNames=names)["Attributes"].values())


def invoices(database: Postgres) -> list[int]:
    return [order for (order,) in database.query("SELECT order_id FROM invoice ORDER BY order_id")]


def execute(database: Postgres, sql: str) -> None:
    with closing(database.connect()) as connection:
        connection.cursor().execute(sql)
        connection.commit()
