"""The runbook's parameter changes, from this clone, on a machine with neither Rust nor the program outbox."""

import json
from typing import Any

from deployment import FUNCTIONS, TEMPLATE
from release_folder import ReleaseFolder
from shop import INSTANCE, Shop
from steps import expect, step

# Each parameter's new value, and the function and the setting that must get it.
SETTINGS = {
    "Concurrency": ("2", "relay", "OUTBOX_CONCURRENCY"),
    "RelayEnabled": ("false", "relay", "OUTBOX_ENABLED"),
    "PurgeBatchSize": ("4000", "purge", "OUTBOX_PURGE_BATCH_SIZE"),
    "RetentionHours": ("24", "purge", "OUTBOX_RETENTION_HOURS"),
}
PURGE_SCHEDULE = "rate(10 minutes)"


def check_runbook(release: ReleaseFolder) -> None:
    """It makes all changes in one deploy, and leaves the relay off. infra/tests/test_deploy_team.py makes them one by one."""
    shop = release.shop
    before = code_and_schema(shop)
    args = [str(TEMPLATE.with_name("deploy")), "--database", INSTANCE, "--keep-code", "--yes", "--config-file", "on-call.toml"]
    args += ["--destination", f"invoices={shop.queue_arn}", "--parameter-overrides", "MemorySize=1024", f"PurgeSchedule={PURGE_SCHEDULE}"]
    args += [f"{name}={value}" for name, (value, _, _) in SETTINGS.items()]
    with release.python(*args, PATH=str(release.home), CARGO_TARGET_DIR=str(release.home)) as command:
        output = command.finish(0)
    expect("Not checked" in output and "but not verified" in output, f"deploy doesn't say what it has left out:\n{output}")
    expect(code_and_schema(shop) == before, "--keep-code has changed the functions' code or the schema.")

    for value, function, setting in SETTINGS.values():
        found = shop.function(f"outbox-{function}")["Environment"]["Variables"][setting]
        expect(found == value, f"the {function} function has {setting}={found}.")
    relay = shop.function("outbox-relay")
    destinations = list(json.loads(relay["Environment"]["Variables"]["OUTBOX_DESTINATIONS"]))
    expect(relay["MemorySize"] == 1024 and destinations == ["orders", "invoices"], f"the relay is {relay}.")
    schedule = shop.emulator.client("scheduler").get_schedule(GroupName="outbox-outbox", Name="outbox-purge")
    expect(schedule["ScheduleExpression"] == PURGE_SCHEDULE, f"the purge's schedule is {schedule}.")
    step("Without Rust, --keep-code makes the runbook's changes, and keeps the code and the schema")


def code_and_schema(shop: Shop) -> list[Any]:
    return [shop.catalog(), *(shop.function(f"outbox-{name}")["CodeSha256"] for name in FUNCTIONS)]
