"""make e2e UPGRADE=1: a stack with the last release's template, script and functions is upgraded while producers run."""

import json
import re
import shutil
import sys
from pathlib import Path
from typing import Any

from deployment import FUNCTIONS, Stack
from e2e import invoke, report, temporary_folder
from emulator import REGION, Emulator
from postgres import HOST, NAME
from release_folder import ReleaseFolder, current_release, earlier_release
from second_day import check_second_day
from shop import INSTANCE, PRODUCER, RESOURCE_ID, Shop, new_shop
from steps import eventually, expect, step
from traffic import Traffic
from verify_checks import alarm_topic
from wake_stack import Build

MIGRATE = ("--parameter-overrides", "MigrateInDeploy=true")
VERSION = "SELECT outbox.schema_version()"
NEWEST_VERSION = len(list(Path(__file__).resolve().parents[2].glob("sql/migrations/*.sql")))
UNSENT = "SELECT count(*) FROM outbox.message WHERE dispatched_at IS NULL"
ROWS = "SELECT m::text FROM outbox.message m WHERE destination = 'orders' ORDER BY id"
# Every migration replaces a function, so this stops it after it has begun.
OBSTACLE = """
CREATE FUNCTION public.obstacle() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'planted'; END $$;
CREATE EVENT TRIGGER obstacle ON ddl_command_end WHEN TAG IN ('CREATE FUNCTION') EXECUTE FUNCTION public.obstacle();
"""


def main(zips: str, architecture: str, outbox: str, source: str, sam: str) -> None:
    def build(folder: str, program: str) -> Build:
        return Build({name: Path(folder, f"{name}-{architecture}.zip") for name in FUNCTIONS}, architecture, program)

    old, new = build(source, str(Path(outbox).with_name("released-outbox"))), build(zips, outbox)
    with temporary_folder() as folder, Emulator(folder).running() as emulator:
        check_second_day(emulator, old, new, Path(source))
    check_under_traffic(old, new, source, sam)


def check_under_traffic(old_build: Build, new_build: Build, source: str, sam: str) -> None:
    with temporary_folder() as folder, Emulator(folder).running() as emulator, new_shop(emulator, "shop") as shop:
        old, new = earlier_release(shop, old_build, Path(source)), current_release(shop, new_build)
        for release in (old, new):
            release.install_sam(sam)
        fill_in_config(shop, old)
        shutil.copy(old.config, new.config)
        deploy_with_sam(old)
        migrated = invoke(emulator.client, "outbox-admin", {"command": "migrate"})
        expect(migrated["ready"], f"the release's admin function has not migrated: {migrated}")

        upgrade = Upgrade(shop, old, new)
        with upgrade.traffic.running():
            upgrade.check_runs(old)
            step(f"A stack of {Path(source).name} delivers, on schema version {upgrade.old_version}")
            upgrade.a_failed_migration_leaves_the_old_relay()
            upgrade.one_deploy_migrates_and_updates()
            upgrade.a_later_failure_rolls_back()
            upgrade.the_old_release_deploys_again()
            upgrade.the_old_config_works_unchanged()
            upgrade.the_new_command_takes_the_stack_over()
        upgrade.deletion_leaves_the_data()


def fill_in_config(shop: Shop, release: ReleaseFolder) -> None:
    """Starts from the release's own example."""
    text = (release.path / "samconfig.example.toml").read_text()
    group = shop.ec2.create_security_group(VpcId=shop.vpc, GroupName="functions", Description="functions")["GroupId"]
    for role in ("Relay", "Admin"):
        text = text.replace(f'{role}DatabaseUser = "CHANGE-ME"', f'{role}DatabaseUser = "outbox_{role.lower()}_login"')
    for value in (REGION, *shop.subnets, group, HOST, NAME, RESOURCE_ID, shop.queue_arn):
        text = text.replace("CHANGE-ME", value, 1)
    for name, value in [("MigrationSecretArn", shop.master_secret), ("AlarmTopicArn", alarm_topic(shop.emulator, "shop"))]:
        text = re.sub(f'(?m)^{name} = ".*"', f'{name} = "{value}"', text)
    # Only deploy --database looks up a queue's size limit.
    shop.sqs.set_queue_attributes(QueueUrl=shop.queue, Attributes={"MaximumMessageSize": "1048576"})
    more = {
        "DatabasePort": shop.database.port,
        "DatabaseCaFile": str(shop.database.ca_file),
        "ProducerDatabaseUsers": [PRODUCER],
        "WakeUp": True,
        "Schedule": "rate(1 hour)",
    }
    release.config.write_text(text + "".join(f"{name} = {json.dumps(value)}\n" for name, value in more.items()))


def deploy_with_sam(release: ReleaseFolder, *args: str, code: int = 0) -> str:
    # -S hides the installed packages, because this way of deploying must need none.
    with release.python("-S", "deploy", "--no-confirm-changeset", *args) as command:
        return command.finish(code)


class Upgrade:
    def __init__(self, shop: Shop, old: ReleaseFolder, new: ReleaseFolder) -> None:
        self.shop, self.old, self.new = shop, old, new
        self.stack = Stack(shop.emulator.client, "outbox")
        self.traffic = Traffic(shop, self.stack.outputs()["WakeQueueUrl"])
        self.old_version = shop.value(VERSION)
        self.resources = self.stack.resources()
        # A function that is created again keeps its name, but loses its aliases.
        for name in self.resources["AWS::Lambda::Function"]:
            shop.functions.create_alias(FunctionName=name, Name="first", FunctionVersion="$LATEST")
        self.first_identities = self.identities()
        self.first_setup = self.setup()

    def setup(self) -> list[Any]:
        """When the relay runs, its size, its metrics and the dashboard."""
        relay = self.shop.function("outbox-relay")
        names = ("LINGER_SECONDS", "RUN_INTERVAL_SECONDS", "WAKE_QUEUE_URL", "METRICS", "METRICS_NAMESPACE")
        settings = [relay["Environment"]["Variables"].get(f"OUTBOX_{name}") for name in names]
        return [*settings, relay["MemorySize"], self.stack.resources()["AWS::CloudWatch::Dashboard"]]

    def identities(self) -> dict[str, Any]:
        """For each of the first queues, functions and roles, something that a replacement would change."""
        sqs, iam = self.shop.sqs, self.shop.emulator.client("iam")
        found = {name: iam.get_role(RoleName=name)["Role"]["RoleId"] for name in self.resources["AWS::IAM::Role"]}
        for url in self.resources["AWS::SQS::Queue"]:
            found[url] = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]["CreatedTimestamp"]
        for name in self.resources["AWS::Lambda::Function"]:
            found[name] = self.shop.functions.list_aliases(FunctionName=name)["Aliases"], self.shop.function(name)["Role"]
        return found

    def check_runs(self, release: ReleaseFolder) -> None:
        """The stack has that release's code in its first resources, and delivers."""
        self.shop.check_code(release.build.zips)
        for name in FUNCTIONS:
            self.shop.check_sign_in(f"outbox-{name}")
        identities = self.identities()
        expect(identities == self.first_identities, f"{self.first_identities} were replaced by {identities}.")
        expect(self.setup() == self.first_setup, f"the setup has changed from {self.first_setup} to {self.setup()}.")
        self.traffic.check_delivery()

    def deploy_fails(self, cause: str, *args: str) -> None:
        before = [self.shop.function(name) for name in ("outbox-relay", "outbox-purge")]
        deploy_with_sam(self.new, *args, code=1)
        state, reasons = eventually("the rollback has ended", 120, self.stack.settled), self.stack.reasons()
        expect(state == "UPDATE_ROLLBACK_COMPLETE" and cause in reasons, f"the stack is {state}:\n{reasons}")
        # Each update gives a function a new RevisionId, even if it is rolled back.
        after = [self.shop.function(function["FunctionName"]) for function in before]
        expect(after == before, "the relay or the purge was updated although the migration failed.")

    def a_failed_migration_leaves_the_old_relay(self) -> None:
        if self.old_version < NEWEST_VERSION:
            obstacle, cause, repair = OBSTACLE, "planted", "DROP FUNCTION public.obstacle CASCADE"
        else:
            # The release has the newest schema, so the migration changes nothing. It can still fail to sign in.
            obstacle, cause, repair = "ALTER ROLE master NOLOGIN", "master", "ALTER ROLE master LOGIN"
        self.shop.execute(obstacle)
        self.deploy_fails(cause, *MIGRATE)
        self.shop.execute(repair)
        expect(self.shop.value(VERSION) == self.old_version, "the failed migration has changed the schema's version.")
        self.check_runs(self.old)
        step("A failed migration rolls the stack back. The old relay is never updated, and keeps delivering")

    def one_deploy_migrates_and_updates(self) -> None:
        deploy_with_sam(self.new, *MIGRATE)
        version = self.shop.value(VERSION)
        expect(version == NEWEST_VERSION, f"the schema has version {version}, not {NEWEST_VERSION}.")
        self.check_runs(self.new)
        self.new.outbox("verify", "outbox")
        step(f"One deploy migrates to version {version}, and replaces no queue, function or role. outbox verify passes")

    def a_later_failure_rolls_back(self) -> None:
        self.shop.execute("ALTER ROLE master NOLOGIN")
        self.deploy_fails("master", "--parameter-overrides", f"ConsumerDatabaseUsers={PRODUCER}", "BatchSize=99")
        self.shop.execute("ALTER ROLE master LOGIN")
        self.check_runs(self.new)
        step("A later deploy rolls back too, although the owner can't sign in")

    def the_old_release_deploys_again(self) -> None:
        version = self.shop.value(VERSION)
        deploy_with_sam(self.old)
        expect(self.shop.value(VERSION) == version, "going back has changed the schema's version.")
        self.check_runs(self.old)
        step("The old release deploys again, and delivers on the new schema")

    def the_old_config_works_unchanged(self) -> None:
        migrates = "Custom::OutboxMigration" in self.stack.resources()
        deploy_with_sam(self.new)
        expect(self.new.config.read_bytes() == self.old.config.read_bytes(), "deploy has changed samconfig.toml.")
        expect(("Custom::OutboxMigration" in self.stack.resources()) == migrates, "deploy has changed MigrateInDeploy.")
        self.check_runs(self.new)
        step("The old samconfig.toml deploys the new release unchanged")

    def the_new_command_takes_the_stack_over(self) -> None:
        with self.new.python("deploy", "--database", INSTANCE, "--yes", "--change-network") as command:
            command.finish(0)
        expect("Custom::OutboxMigration" in self.stack.resources(), "deploy --database has not turned the migration on.")
        self.check_runs(self.new)
        step("deploy --database takes that stack over, and verifies it")

    def deletion_leaves_the_data(self) -> None:
        eventually("every message is marked", 30, lambda: self.shop.value(UNSENT) == 0)
        rows = self.shop.database.query(ROWS)
        expect(len(rows) == sum(self.traffic.n_committed.values()), f"{len(rows)} rows are left of {self.traffic.n_committed}.")
        step(f"No producer saw an error, and all {len(rows)} messages arrived in order")
        catalog = self.shop.catalog()
        self.stack.delete()
        expect(self.shop.database.query(ROWS) == rows, "deleting the stack has changed the messages.")
        expect(self.shop.catalog() == catalog, "deleting the stack has changed the schema or the logins.")
        step("Deleting the stack leaves the messages, the schema and the logins")


if __name__ == "__main__":
    sys.exit(report(lambda: main(*sys.argv[1:])))
