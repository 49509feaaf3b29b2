"""Applies the module to MiniStack, which runs the real functions and enforces their policies."""

import json
import os
import platform
import re
import subprocess
import sys
from pathlib import Path

from deployment import FUNCTIONS, Stack
from e2e import check_failure_queue, check_logs, invoke, report, shown_if_it_fails, temporary_folder
from emulator import REGION, Emulator
from messages import Destinations, all_dispatched, enqueue
from postgres import HOST, NAME, Postgres, secret_string
from steps import eventually, expect, step

MODULE = Path(__file__).resolve().parents[2]
ARCHITECTURE = platform.machine().replace("aarch64", "arm64")
PREFIX = "applied"

# MiniStack does not store an alarm's metric queries.
EMULATOR_DRIFT = {"aws_cloudwatch_metric_alarm.relay_not_running", "aws_cloudwatch_metric_alarm.purge_not_running"}


def main(zip_folder: str, outbox: str) -> None:
    zips = {name: Path(zip_folder, f"{name}-{ARCHITECTURE}.zip").resolve() for name in FUNCTIONS}
    for path in [*zips.values(), Path(outbox)]:
        expect(path.is_file(), f"{path} is missing. Run make package and cargo build.")
    with temporary_folder() as folder, Postgres(folder).running() as database, Emulator(folder).running() as emulator:
        database.migrate(outbox)
        destinations = Destinations(emulator.client)
        configuration = {
            "provider": {"aws": {"region": REGION, "skip_metadata_api_check": True, "max_retries": 2}},
            "module": {"outbox": {"source": str(MODULE), **inputs(emulator, database, destinations, zips)}},
            "output": {"outbox": {"value": "${module.outbox}"}},
        }
        (folder / "main.tf.json").write_text(json.dumps(configuration))
        with shown_if_it_fails(emulator, database):
            apply_and_destroy(folder, emulator, database, destinations)


def inputs(emulator: Emulator, database: Postgres, destinations: Destinations, zips: dict[str, Path]) -> dict[str, object]:
    def secret(role: str) -> object:
        return emulator.client("secretsmanager").create_secret(Name=role, SecretString=secret_string(database.login(role)))["ARN"]

    emulator.client("s3").create_bucket(Bucket="code")
    emulator.client("s3").upload_file(str(zips["admin"]), "code", "admin.zip")
    return {
        "name_prefix": PREFIX,
        "subnet_ids": [subnet["SubnetId"] for subnet in emulator.client("ec2").describe_subnets()["Subnets"]],
        "database_host": HOST,
        "database_port": database.port,
        "database_name": NAME,
        "alarm_topic_arn": "none",
        "database_ca_file": str(database.ca_file),
        "database_auth": "secret",
        "relay_secret_arn": secret("outbox_relay"),
        "admin_secret_arn": secret("outbox_admin"),
        "destinations": {name: {"target": arn} for name, arn in destinations.setting().items()},
        "wake_up": True,
        "zips": {
            "relay": {"path": str(zips["relay"])},
            "purge": {"path": str(zips["purge"])},
            "admin": {"s3_bucket": "code", "s3_key": "admin.zip"},
        },
    }


def apply_and_destroy(folder: Path, emulator: Emulator, database: Postgres, destinations: Destinations) -> None:
    # The provider sees none of the user's AWS settings, and sends every request to the emulator.
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "TF_AWS_"))} | {
        "AWS_ENDPOINT_URL": emulator.endpoint,
        "AWS_ACCESS_KEY_ID": "test",
        "AWS_SECRET_ACCESS_KEY": "test",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "AWS_EC2_METADATA_DISABLED": "true",
    }

    def terraform(*args: str) -> str:
        done = subprocess.run([os.environ["TF"], *args, "-no-color"], cwd=folder, env=environment, capture_output=True, text=True)
        expect(done.returncode == 0, f"{args[0]} exited with {done.returncode}:\n{done.stdout[-12000:]}{done.stderr}")
        return done.stdout

    terraform("init")
    terraform("apply", "-auto-approve")
    outputs = json.loads(terraform("output", "-json"))["outbox"]["value"]
    step("The module is applied")

    messages = enqueue(database)
    destinations.check(messages, destinations.receive_all(messages))
    eventually("all messages are marked dispatched", 30, lambda: all_dispatched(database, messages))
    step(f"The schedule started the relay, and {len(messages)} messages reached the queue and the topic")

    stack = Stack(emulator.client, PREFIX)
    invoke(emulator.client, outputs["admin_function_name"], {"command": "status"})
    invoke(emulator.client, outputs["purge_function_name"], {})
    check_logs(emulator.client, stack)
    check_failure_queue(emulator.client, outputs["failure_queue_url"])

    plan = terraform("plan")
    changed = set(re.findall(r"# module\.outbox\.(\S+) (?:will|must) be", plan))
    expect(changed == EMULATOR_DRIFT, f"a second plan has unexpected changes:\n{plan}")
    step("A second plan changes only what the emulator does not store")

    terraform("destroy", "-auto-approve")
    leftovers = stack.leftovers()
    expect(not leftovers, f"destroy left these behind: {leftovers}")
    step("Everything is destroyed")


if __name__ == "__main__":
    sys.exit(report(lambda: main(*sys.argv[1:])))
