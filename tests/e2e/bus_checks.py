"""The check of a Classic bus in `make e2e`: `outbox doctor` and `outbox relay` on MiniStack, as on a laptop."""

import json
import signal
import subprocess
from contextlib import closing

from emulator import REGION, Emulator
from postgres import Postgres
from process import start, stop
from steps import eventually, expect, step, tail

UNTRIED = "SELECT id FROM outbox.message_status WHERE status <> 'dispatched' AND last_error_code IS NULL"


def check_classic_bus(emulator: Emulator, program: str) -> None:
    folder = emulator.home.parent / "bus"
    folder.mkdir()
    bus, queue = create_bus_with_rule(emulator)
    # The second has the name of an existing bus, but is in another account.
    account = bus.split(":")[4]
    missing = {"missing": f"{bus}-missing", "foreign": bus.replace(account, "111122223333")}
    with Postgres(folder).running() as database, closing(database.connect()) as connection:
        database.migrate(program)
        settings = database.environment() | {
            "AWS_ENDPOINT_URL": emulator.endpoint,
            "AWS_REGION": REGION,
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_EC2_METADATA_DISABLED": "true",
            "OUTBOX_DESTINATIONS": json.dumps({"orders": bus} | missing),
        }

        doctor = subprocess.run([program, "doctor"], env=settings, capture_output=True, text=True, timeout=90)
        said = doctor.stdout + doctor.stderr
        expect("the event bus exists" in said and "no enabled rule" not in said, f"doctor misses the bus or its rule: {said}")
        for name in ["orders", *missing]:
            connection.cursor().execute("SELECT outbox.enqueue(%s, 'e2e.v1', CAST(%s AS text))", (name, '{"id": 42}'))
        connection.commit()
        # With --until-drained, the relay would wait half a minute for the missing buses.
        log = folder / "relay.log"
        relay = start([program, "relay"], log, env=settings)
        try:
            eventually("each message is tried", 60, lambda: relay.poll() is not None or not database.query(UNTRIED))
        finally:
            stop(relay, signal.SIGTERM)
        rows = database.query("SELECT destination, coalesce(last_error_code, status) FROM outbox.message_status")
        wanted = {"orders": "dispatched"} | dict.fromkeys(missing, "ResourceNotFound")
        expect(dict(rows) == wanted, f"the messages are {rows} instead of {wanted}:\n{tail(log)}")

    sqs = emulator.client("sqs")
    [message] = eventually("the event has arrived", 30, lambda: sqs.receive_message(QueueUrl=queue).get("Messages"))
    event = json.loads(message["Body"])
    expect((event["detail-type"], event["detail"]["data"]) == ("e2e.v1", {"id": 42}), f"the event is {event}.")
    step("A Classic bus delivers a message through its rule, and messages for a missing bus wait")


def create_bus_with_rule(emulator: Emulator) -> tuple[str, str]:
    """Returns the bus's ARN, and the URL of the queue that its rule sends to."""
    events, sqs = emulator.client("events"), emulator.client("sqs")
    bus = events.create_event_bus(Name="shop")["EventBusArn"]
    queue = sqs.create_queue(QueueName="shop-orders")["QueueUrl"]
    arn = sqs.get_queue_attributes(QueueUrl=queue, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    allow = {"Effect": "Allow", "Principal": {"Service": "events.amazonaws.com"}, "Action": "sqs:SendMessage", "Resource": arn}
    sqs.set_queue_attributes(QueueUrl=queue, Attributes={"Policy": json.dumps({"Version": "2012-10-17", "Statement": [allow]})})
    events.put_rule(Name="orders", EventBusName="shop", EventPattern=json.dumps({"source": ["orders"]}))
    events.put_targets(Rule="orders", EventBusName="shop", Targets=[{"Id": "queue", "Arn": arn}])
    return bus, queue
