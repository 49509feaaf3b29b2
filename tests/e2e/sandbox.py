"""Runs the commands of "Try it on AWS" with the real AWS CLI. `tests/e2e/run sandbox` runs only this."""

import json
import re
import sys
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

from deploy_checks import check_verified
from deployment import FUNCTIONS, Stack
from e2e import report, temporary_folder
from emulator import REGION, Emulator
from release_folder import Command, ReleaseFolder, current_release
from release_page import CHECKOUT
from shop import Shop, new_shop
from steps import expect, step
from wake_stack import Build

PAGE = (CHECKOUT / "examples/sandbox/README.md").read_text()
PREPARE, CREATE, DEPLOY, SEND, RING, DELETE = re.findall(r"(?s)```sh\n(.*?)```", PAGE)
ALARM = "outbox-trial-relay-not-running"

# README.md lists these differences. Only the test needs DatabaseCaFile, because Amazon hasn't signed its database's certificate.
STAND_INS = f"""
aws() {{
    if [[ $1 == rds ]]; then local endpoint=$AWS_ENDPOINT_URL_RDS; else local endpoint=$AWS_ENDPOINT_URL; fi
    "$AWS_CLI" --endpoint-url "$endpoint" "$@"
}}
curl() {{ echo 203.0.113.7; }}
sleep() {{ aws cloudwatch set-alarm-state --alarm-name {ALARM} --state-value ALARM --state-reason test; }}
uv() {{ "$PYTHON" "${{3#infra/}}" "${{@:4}}" "DatabaseCaFile=$OUTBOX_DATABASE_CA_FILE"; }}
rm() {{ /bin/rm "$@"; }}
"""

# The page's deletions must empty these lists. Each is a service, its call, and the list in the reply.
LISTS = [
    ("cloudformation", "describe_stacks", "Stacks"),
    ("cloudwatch", "describe_alarms", "MetricAlarms"),
    ("cloudwatch", "list_dashboards", "DashboardEntries"),
    ("ec2", "describe_internet_gateways", "InternetGateways"),
    ("ec2", "describe_subnets", "Subnets"),
    ("ec2", "describe_vpcs", "Vpcs"),
    ("events", "list_event_buses", "EventBuses"),
    ("iam", "list_roles", "Roles"),
    ("lambda", "list_functions", "Functions"),
    ("logs", "describe_log_groups", "logGroups"),
    ("rds", "describe_db_instances", "DBInstances"),
    ("rds", "describe_db_snapshots", "DBSnapshots"),
    ("s3", "list_buckets", "Buckets"),
    ("scheduler", "list_schedules", "Schedules"),
    ("secretsmanager", "list_secrets", "SecretList"),
    ("sns", "list_topics", "Topics"),
    ("sqs", "list_queues", "QueueUrls"),
]


class Terminal:
    def __init__(self, release: ReleaseFolder, aws_cli: str) -> None:
        self.release, self.aws_cli = release, aws_cli
        (release.path / "examples").symlink_to(CHECKOUT / "examples")
        (release.home / ".aws").mkdir()
        (release.home / ".aws" / "config").write_text(f"[default]\nregion = {REGION}\n")

    def start(self, commands: str) -> AbstractContextManager[Command]:
        database = self.release.shop.database
        variables = {"OUTBOX_DATABASE_PORT": str(database.port), "OUTBOX_DATABASE_CA_FILE": str(database.ca_file)}
        # Only the profile names the region.
        script = "unset AWS_REGION\n" + STAND_INS + PREPARE + commands
        return self.release.run("/bin/bash", "-euo", "pipefail", "-c", script, AWS_CLI=self.aws_cli, PYTHON=sys.executable, **variables)

    def run(self, commands: str) -> str:
        with self.start(commands) as command:
            return command.finish(0)


def main(zips: str, architecture: str, outbox: str, aws_cli: str) -> None:
    build = Build({name: Path(zips, f"{name}-{architecture}.zip") for name in FUNCTIONS}, architecture, outbox)
    with temporary_folder() as folder, Emulator(folder).running() as emulator, new_shop(emulator, "shop") as shop:
        terminal, before = Terminal(current_release(shop, build), aws_cli), inventory(emulator)
        terminal.run(CREATE)
        vpc = place_database_in_sandbox(shop)
        with terminal.start(DEPLOY) as command:
            for question in ("to your network? [y/N]", "Deploy? [y/N]"):
                command.wait_for(question)
                command.answer("y")
            check_verified(command)
        step("The page's commands create the sandbox, and deploy and verify a stack in it")

        check_messages(terminal)
        names, notification = terminal.run(RING).splitlines()[-2:]
        expect(ALARM in names and json.loads(notification)["AlarmName"] == ALARM, f"no alarm has arrived: {names}\n{notification}")
        step("A message arrives through each destination, and an alarm's notification in its queue")

        [key] = Stack(emulator.client, "outbox-sandbox").resources()["AWS::KMS::Key"]
        output = terminal.run(DELETE)
        expect(not re.search(r"^outbox-", output, re.MULTILINE), f"the last command still lists a stack:\n{output}")
        check_nothing_is_left(emulator, before, vpc, key)
        step("The page's deletions leave nothing")


def place_database_in_sandbox(shop: Shop) -> str:
    """RDS's scripted reply gets the sandbox's name and network, and still names the local Postgres. Returns the VPC."""
    made = Stack(shop.emulator.client, "outbox-sandbox").resources()
    [shop.vpc], [shop.group], shop.subnets = made["AWS::EC2::VPC"], made["AWS::EC2::SecurityGroup"], made["AWS::EC2::Subnet"]
    shop.rds.lists["DBInstances"] = [shop.instance() | {"DBInstanceIdentifier": "outbox-sandbox", "PubliclyAccessible": True}]
    return str(shop.vpc)


def check_messages(terminal: Terminal) -> None:
    output = terminal.run(SEND)
    expect("None" not in output.splitlines(), f"a message has not arrived:\n{output}")
    direct, from_topic, event, (_, pointer) = (json.loads(line) for line in output.splitlines()[-4:])
    body = terminal.release.shop.emulator.client("s3").get_object(Bucket=pointer["s3BucketName"], Key=pointer["s3Key"])["Body"]
    ways = [payload["through"] for payload in (direct, from_topic, event["detail"]["data"], json.load(body))]
    expect(ways == ["the queue", "the topic", "the bus", "the bucket"], f"other messages have arrived:\n{output}")


def inventory(emulator: Emulator) -> dict[str, list[Any]]:
    return {name: getattr(emulator.client(service), call)().get(name, []) for service, call, name in LISTS}


def check_nothing_is_left(emulator: Emulator, before: dict[str, list[Any]], vpc: str, key: str) -> None:
    after = inventory(emulator)
    after["Stacks"] = [stack for stack in after["Stacks"] if stack["StackStatus"] != "DELETE_COMPLETE"]
    left = {name: items for name, items in after.items() if len(items) > len(before[name])}
    expect(not left, f"the page's deletions have left: {left}")
    endpoints = emulator.client("ec2").describe_vpc_endpoints(Filters=[{"Name": "vpc-id", "Values": [vpc]}])["VpcEndpoints"]
    expect(not endpoints, f"these endpoints are left: {endpoints}")
    state = emulator.client("kms").describe_key(KeyId=key)["KeyMetadata"]["KeyState"]
    expect(state == "PendingDeletion", f"the sandbox's key is {state}.")


if __name__ == "__main__":
    sys.exit(report(lambda: main(*sys.argv[1:])))
