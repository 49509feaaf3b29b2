"""The checks of `deploy --database` in `make e2e`: from a release folder and an empty database to a verified stack."""

from collections.abc import Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from typing import Any

from deployment import FUNCTIONS, Stack
from emulator import REGION, Emulator
from postgres import NAME
from release_folder import Command, ReleaseFolder, current_release
from runbook_checks import check_runbook
from shop import INSTANCE, PRODUCER, Shop, new_shop
from steps import eventually, expect, step
from traffic import ENQUEUE
from wake_stack import Build

ADDRESS = "ops@example.com"
# With wake-ups and an hourly timer, verify doesn't wait.
HOURLY = ["WakeUp=true", "Schedule='rate(1 hour)'"]
PLAIN_INSERT = "INSERT INTO outbox.message (destination, message_type, message_group, payload) VALUES ('orders', 't', %s, %s)"
CLOSED = f"""
ALTER DATABASE {NAME} OWNER TO {PRODUCER};
REVOKE ALL ON DATABASE {NAME} FROM PUBLIC;
GRANT CONNECT ON DATABASE {NAME} TO master;
"""


@contextmanager
def deploying(emulator: Emulator, build: Build, *checks: Callable[[Emulator, Build], None]) -> Generator[None]:
    """A deploy mostly waits, for CloudFormation or the relay's timer. So these run beside the caller's checks, two at a time."""
    with ThreadPoolExecutor(2) as beside:
        running = [beside.submit(check, emulator, build) for check in checks]
        yield
        for check in running:
            check.result()


def check_four_values(emulator: Emulator, build: Build) -> None:
    with new_shop(emulator, "shop") as shop:
        release = current_release(shop, build)
        before = state(release, "outbox")
        with release.python(*command_line(shop)) as command:
            command.wait_for("Which setup?")
            command.answer("cheapest")
            command.wait_for("to your network? [y/N]")
            command.answer("y")
            plan = command.wait_for("Deploy? [y/N]")
            expect("Price: about $" in plan and "Not checked" not in plan, f"the plan is incomplete:\n{plan}")
            check_unchanged(before, state(release, "outbox"), "before the last answer")
            command.answer("y")
            confirm_address(shop, command, "outbox")
            check_verified(command)
        check_network(shop, "outbox")
        for function in FUNCTIONS:
            shop.check_sign_in(f"outbox-{function}")
        check_delivery(shop, "outbox")
        step("From a release folder, one command with four values asks, deploys, migrates and verifies")

        switch(release, "pausing", "--keep-code", OUTBOX_LINGER_SECONDS="0", OUTBOX_DATABASE_IDLE_SECONDS="60")
        before = state(release, "outbox")
        with release.python(*command_line(shop), "DatabaseSslMode=disable", "--yes") as command:
            output = command.finish(1)
        expect("would refuse to start" in output and "Correct DatabaseSslMode" in output, f"deploy lets TLS go off:\n{output}")
        with release.python(*command_line(shop)) as command:
            command.wait_for("Nothing to change")
            check_verified(command)
        check_unchanged(before, state(release, "outbox"), "in its second run")
        step("Run again, it verifies and changes nothing")

        switch(release, "fast", OUTBOX_LINGER_SECONDS="62", OUTBOX_WAKE_QUEUE_URL=None)
        check_plain_inserts(shop)
        step("One deploy switches from cheapest to pausing, and one to fast. A plain INSERT then waits for no timer")
        check_runbook(release)
        Stack(emulator.client, "outbox").delete()


def switch(release: ReleaseFolder, setup: str, *options: str, **settings: str | None) -> None:
    with release.python("deploy", "--database", INSTANCE, "--setup", setup, "--yes", *options) as command:
        check_verified(command)
    found = release.shop.function("outbox-relay")["Environment"]["Variables"]
    for name, value in (settings | {"OUTBOX_METRICS": "lean"}).items():
        expect(str(found.get(name)) == str(value), f"with {setup}, the relay has {name}={found.get(name)}.")
    resources = Stack(release.shop.emulator.client, "outbox").resources()
    expect("AWS::CloudWatch::Dashboard" not in resources, "a stack with lean metrics has a dashboard.")


def check_plain_inserts(shop: Shop) -> None:
    """They take less than a minute together, so a timer could explain only one."""
    for group in "xyz":
        with closing(shop.database.connect(PRODUCER, shop.password)) as connection:
            connection.cursor().execute(PLAIN_INSERT, (group, group))
            connection.commit()
        check_arrival(shop, group, 15)


def check_passwords(emulator: Emulator, build: Build) -> None:
    """RDS has IAM authentication off by default. The application owns the database, and has closed it to PUBLIC."""
    name, cure = "passwords", "DatabaseAuth=secret"
    with new_shop(emulator, name) as shop:
        shop.rds.lists["DBInstances"][0]["IAMDatabaseAuthenticationEnabled"] = False
        shop.execute(CLOSED)
        release = current_release(shop, build)
        args = [*command_line(shop), *HOURLY]
        args += ["--stack-name", name, "--consumer", PRODUCER, "--yes", "--change-network"]
        before = state(release, name)
        with release.python(*args) as command:
            output = command.finish(1)
        expect("IAM authentication is off" in output and cure in output, f"deploy doesn't name the cause and the cure:\n{output}")
        check_unchanged(before, state(release, name), "despite an obstacle")

        args += ["--parameter-overrides", cure]
        stack_id = check_failed_migration(release, name, args)
        with release.python(*args) as command:
            confirm_address(shop, command, name)
            check_verified(command)
        expect(describe(shop, name)["StackId"] == stack_id, "the cured deploy has made a new stack.")
        step("A failed first migration keeps the stack and its logs. After the cure, the same command finishes that stack")
        trusted = shop.database.query("SELECT rolname FROM pg_roles WHERE pg_has_role(oid, 'rds_iam', 'USAGE') AND rolcanlogin")
        expect(list(trusted) == [["postgres"]], f"besides the superuser, these logins have rds_iam: {trusted}")
        expect(shop.value(f"SELECT pg_has_role('{PRODUCER}', 'outbox_consumer', 'USAGE')"), "the consumer lacks its role.")
        check_delivery(shop, name)
        step("With IAM authentication off, deploy creates nothing. Its cure gives a verified stack with generated passwords")
        Stack(emulator.client, name).delete()


def check_failed_migration(release: ReleaseFolder, name: str, args: list[str]) -> str:
    """Returns the id of the stack that stays."""
    cause = "the login misspelt does not exist"
    with release.python(*args, "--producer", "misspelt") as command:
        output = command.finish(1)
    expect(cause in output and "run this command again" in output, f"deploy doesn't name the cause and the cure:\n{output}")
    logs = release.shop.emulator.client("logs").filter_log_events(logGroupName=f"/aws/lambda/{name}-admin")
    expect(cause in str(logs), f"the admin function's log lacks the cause: {logs}")
    return str(describe(release.shop, name)["StackId"])


def command_line(shop: Shop) -> list[str]:
    values = f"--database {INSTANCE} --destination orders={shop.queue_arn} --producer {PRODUCER} --alarm-email {ADDRESS}"
    # Only the test needs this fifth value, because Amazon hasn't signed its database's certificate.
    return ["deploy", *values.split(), "--parameter-overrides", f"DatabaseCaFile={shop.database.ca_file}"]


def describe(shop: Shop, name: str) -> Any:
    [stack] = shop.emulator.client("cloudformation").describe_stacks(StackName=name)["Stacks"]
    return stack


def parameters(shop: Shop, name: str) -> dict[str, str]:
    return {parameter["ParameterKey"]: parameter["ParameterValue"] for parameter in describe(shop, name)["Parameters"]}


def confirm_address(shop: Shop, command: Command, name: str) -> None:
    command.wait_for("for you to open the link")
    shop.emulator.client("sns").confirm_subscription(TopicArn=parameters(shop, name)["AlarmTopicArn"], Token=ADDRESS)


def check_verified(command: Command) -> None:
    report = command.finish(0).partition("$ outbox verify")[2]
    expect("\n0 problems" in report and "not checked" not in report, f"outbox verify has not checked everything:\n{report}")


def check_network(shop: Shop, name: str) -> None:
    """The emulator lets every packet through, so this reads what would let them through on AWS."""
    given, network = parameters(shop, name), shop.network()
    expect(set(given["SubnetIds"].split(",")) == set(shop.subnets), f"the functions are in the subnets {given['SubnetIds']}.")
    [rule] = network["groups"][shop.group]["IpPermissions"]
    admitted = [pair["GroupId"] for pair in rule["UserIdGroupPairs"]] + rule["IpRanges"]
    has_port = rule["FromPort"] == rule["ToPort"] == shop.database.port
    expect(has_port and admitted == [given["SecurityGroupIds"]], f"the database's security group has the rule {rule}.")
    reached = sorted(endpoint["ServiceName"] for endpoint in network["endpoints"] if endpoint["PrivateDnsEnabled"])
    expect(reached == [f"com.amazonaws.{REGION}.{it}" for it in ("secretsmanager", "sqs")], f"the endpoints are {reached}.")


def check_delivery(shop: Shop, name: str) -> None:
    with closing(shop.database.connect(PRODUCER, shop.password)) as connection:
        connection.cursor().execute(ENQUEUE, ("first order", "a"))
        connection.commit()
    shop.functions.invoke(FunctionName=f"{name}-relay", Payload="{}")
    check_arrival(shop, "first order", 30)


def check_arrival(shop: Shop, body: str, seconds: int) -> None:
    [message] = eventually(f"{body} has arrived", seconds, lambda: shop.sqs.receive_message(QueueUrl=shop.queue).get("Messages"))
    expect(message["Body"] == body, f"the queue got {message['Body']}.")
    shop.sqs.delete_message(QueueUrl=shop.queue, ReceiptHandle=message["ReceiptHandle"])


def state(release: ReleaseFolder, name: str) -> dict[str, Any]:
    """What the command can change, with the times and versions that show even a rewrite of the same values."""
    shop, client = release.shop, release.shop.emulator.client
    cloudformation, s3, sns = client("cloudformation"), client("s3"), client("sns")
    stacks = {stack["StackName"] for stack in cloudformation.describe_stacks()["Stacks"]} & {name, f"{name}-setup"}
    buckets = [it["Name"] for it in s3.list_buckets()["Buckets"] if it["Name"].startswith(f"{name}-setup")]
    return {
        "stacks": {stack: cloudformation.describe_stack_events(StackName=stack)["StackEvents"] for stack in stacks},
        "code": [s3.list_objects_v2(Bucket=bucket).get("Contents") for bucket in buckets],
        "subscriptions": [it for it in sns.list_subscriptions()["Subscriptions"] if f":{name}-setup" in it["TopicArn"]],
        "network": shop.network(),
        "database": shop.catalog(),
        "samconfig.toml": release.config.exists() and release.config.stat().st_mtime_ns,
    }


def check_unchanged(before: dict[str, Any], after: dict[str, Any], when: str) -> None:
    for part in before:
        expect(before[part] == after[part], f"deploy has changed the {part} {when}, from {before[part]} to {after[part]}.")
