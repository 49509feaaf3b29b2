"""The template with wake-ups, an hourly timer and no subnets, on its own database."""

import json
import time
from collections.abc import Generator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from deployment import Stack, packaged
from emulator import Emulator
from postgres import HOST, NAME, Postgres, secret_string
from steps import Failure, eventually, expect, tail

DESTINATION = "bench"
COUNTS = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible", "ApproximateNumberOfMessagesDelayed"]


@dataclass
class Build:
    """The zips to deploy, and a program that has the verb `migrate`."""

    zips: dict[str, Path]
    architecture: str
    migrator: str


class WakeStack:
    """A stack with one destination queue. Times are seconds since the epoch: everything runs on one clock."""

    def __init__(self, emulator: Emulator, database: Postgres, connection: Any, name: str) -> None:
        self.emulator, self.database, self.connection = emulator, database, connection
        self.sqs, self.functions = emulator.client("sqs"), emulator.client("lambda")
        self.stack = Stack(emulator.client, name)
        self.relay = f"{name}-relay"
        self.outputs: dict[str, str] = {}
        self.destination = self.create_destination()

    def create_destination(self) -> str:
        return str(self.sqs.create_queue(QueueName=f"{self.stack.name}-destination")["QueueUrl"])

    def deploy(self, build: Build, overrides: dict[str, str]) -> None:
        s3, bucket = self.emulator.client("s3"), f"code-{self.stack.name}"
        s3.create_bucket(Bucket=bucket)
        arn = self.attributes(self.destination, ["QueueArn"])["QueueArn"]
        parameters = {
            "WakeUp": "true",
            "Schedule": "rate(1 hour)",
            "DatabaseHost": HOST,
            "DatabasePort": self.database.port,
            "DatabaseName": NAME,
            "DatabaseCaFile": self.database.ca_file,
            "DatabaseAuth": "secret",
            "RelaySecretArn": self.create_secret("outbox_relay"),
            "AdminSecretArn": self.create_secret("outbox_admin"),
            "Destinations": json.dumps({DESTINATION: arn}),
            "QueueArns": arn,
            "Architecture": build.architecture,
            "AlarmTopicArn": "none",
        }
        self.stack.create(packaged(s3, bucket, build.zips), parameters | overrides, bucket)
        self.outputs = self.stack.outputs()

    def create_secret(self, role: str) -> str:
        manager, login = self.emulator.client("secretsmanager"), secret_string(self.database.login(role))
        return str(manager.create_secret(Name=f"{self.stack.name}-{role}", SecretString=login)["ARN"])

    @property
    def wake_queue(self) -> str:
        return self.outputs["WakeQueueUrl"]

    def sql(self, statement: str) -> Any:
        """Runs and commits a statement without opening a connection. Returns its first value, if any."""
        cursor = self.connection.cursor()
        cursor.execute(statement)
        rows = cursor.fetchall() if cursor.description else []
        self.connection.commit()
        return rows[0][0] if rows else None

    def enqueue(self, due: float | None = None) -> float:
        """Commits one message. Returns the time just before the commit."""
        statement = "SELECT outbox.enqueue(%s, 'e2e.v1', '{}'::text, available_at => to_timestamp(%s))"
        self.connection.cursor().execute(statement, (DESTINATION, due))
        before = time.time()
        self.connection.commit()
        return before

    def wake(self) -> None:
        self.sqs.send_message(QueueUrl=self.wake_queue, MessageBody="wake")

    def receive(self, url: str) -> Any:
        """Waits for the queue's next message and deletes it."""
        request = {"QueueUrl": url, "WaitTimeSeconds": 5, "AttributeNames": ["SentTimestamp"]}
        [message] = eventually(f"{url} has a message", 90, lambda: self.sqs.receive_message(**request).get("Messages"))
        self.sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
        return message

    def arrival(self) -> float:
        """When the destination accepted its next message. SQS cuts the time to milliseconds, so this rounds up."""
        return (int(self.receive(self.destination)["Attributes"]["SentTimestamp"]) + 1) / 1000

    def attributes(self, url: str, names: list[str]) -> dict[str, str]:
        return dict(self.sqs.get_queue_attributes(QueueUrl=url, AttributeNames=names)["Attributes"])

    def n_messages(self, url: str) -> int:
        return sum(int(count) for count in self.attributes(url, COUNTS).values())

    def wait_until_idle(self) -> None:
        eventually("the wake queue is empty", 30, lambda: self.n_messages(self.wake_queue) == 0)

    def n_connections_during(self, seconds: float) -> int:
        """How many connections the database receives in that time, once no wake is left."""
        self.wait_until_idle()
        before = self.database.log.read_text()
        expect("user=outbox_relay_login" in before, "Postgres has not logged the relay's connections.")
        time.sleep(seconds)
        return int(self.database.log.read_text().removeprefix(before).count("connection received"))

    def log(self, text: str, since: float = 0) -> list[Any]:
        """The relay's log events that contain the text."""
        logs, group = self.emulator.client("logs"), f"/aws/lambda/{self.relay}"
        events = logs.filter_log_events(logGroupName=group, filterPattern=f'"{text}"', startTime=int(since * 1000))
        expect(len(events["events"]) < 10_000, "the log has more events than MiniStack returns.")
        return [event for event in events["events"] if text in event["message"]]


@contextmanager
def deployed(emulator: Emulator, build: Build, name: str, **overrides: str) -> Generator[WakeStack]:
    with undeployed(emulator, build, name) as stack:
        stack.deploy(build, overrides)
        yield stack


@contextmanager
def undeployed(emulator: Emulator, build: Build, name: str) -> Generator[WakeStack]:
    """The database is migrated, and the caller deploys."""
    folder = emulator.home.parent / name
    folder.mkdir()
    with Postgres(folder).running("fsync=on", "log_connections=on") as database, closing(database.connect()) as connection:
        database.migrate(build.migrator)
        stack = WakeStack(emulator, database, connection, name)
        try:
            yield stack
        except Failure as failure:
            raise Failure(f"{failure}\n{tail(emulator.log)}\n{tail(database.log, 8)}") from failure
        stack.stack.delete()
