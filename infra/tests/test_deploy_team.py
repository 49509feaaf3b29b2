"""Several machines share one stack, and some of them have another release."""

import importlib
import json
import os
import random
import re
import shlex
import subprocess
import sys
import tempfile
from contextlib import redirect_stdout
from pathlib import Path
from unittest.mock import patch

from moto_account import arn
from outbox_deploy import origins
from outbox_deploy.changes import of_parameter
from outbox_deploy.command_line import read_arguments
from outbox_deploy.release import of_template
from outbox_deploy.saved import Saved
from outbox_deploy.template import FUNCTIONS
from test_deploy import INFRA, QUEUE, TEMPLATE
from test_deploy_database import AGREED, SET, VERSION, Case

# infra/tests/check sets it.
LAST_RELEASE = os.environ["LAST_RELEASE"]
# A test replaces the PATH.
ENVIRONMENT = dict(os.environ)
INVOICES = arn("sqs", "invoices")
ASKED = "--database shop-db"
AGAIN = f"{ASKED} --yes"
KEEP = f"{AGAIN} --keep-code"
RUNBOOK = {
    "Concurrency": "2",
    "MemorySize": "1024",
    "FanoutThreshold": "5000",
    "ReservedConcurrency": "20",
    "PurgeSchedule": "rate(10 minutes)",
    "PurgeBatchSize": "4000",
    "RetentionHours": "24",
    "RelayEnabled": "false",
}


class Team(Case):
    def colleague(self, options: str) -> None:
        self.deploys(f"{AGAIN} --config-file '{self.folder / 'colleague.toml'}' {options}")

    def deploys_with_the_last_release(self, line: str, file: str = "samconfig.toml") -> None:
        """Runs that release's own command and template, with this machine's samconfig.toml."""
        source = Path(self.enterContext(tempfile.TemporaryDirectory()))
        archive = subprocess.check_output(["git", "archive", LAST_RELEASE, "infra"], cwd=INFRA.parent, env=ENVIRONMENT)
        subprocess.run(["tar", "-x", "--strip-components=1"], input=archive, cwd=source, env=ENVIRONMENT, check=True)
        template = source / "template.yaml"
        template.write_text(re.sub(r"\.\./functions/(\w+)", r"\1-arm64.zip", template.read_text()))
        for name in FUNCTIONS:
            (source / f"{name}-arm64.zip").write_text(f"old {name}")

        (source / "outbox_deploy").rename(source / source.name)
        with patch.object(sys, "path", [str(source), *sys.path]):
            old = importlib.import_module(f"{source.name}.command_line")
        with patch("test_deploy_database.command_line", old):
            self.deploys(f"{line} --config-file '{self.folder / file}'")

    def version_of_the_stack(self) -> str:
        return of_template(self.aws.templates["outbox"]).version

    def make_the_stack_newer(self) -> None:
        self.aws.templates["outbox"] = self.aws.templates["outbox"].replace(f"release {VERSION}", "release 10.0.0")
        self.set_in_stack(self.parameters() | {"Future": "on"})

    def set_in_stack(self, values: dict[str, str]) -> None:
        self.aws.stacks["outbox"]["Parameters"] = [{"ParameterKey": name, "ParameterValue": value} for name, value in values.items()]


class SharedStack(Team):
    def test_random_changes_leave_all_other_parameters_alone(self) -> None:
        seed = int(os.environ.get("SEED", 1))
        chance = random.Random(seed)
        self.deploys(f"{AGREED} --setup fast")
        for step in range(30):
            # A pipeline starts without a file each time.
            file = self.folder / chance.choice(["samconfig.toml", "colleague.toml", f"pipeline-{step}.toml"])
            before = self.parameters()
            options, changed = random_change(chance, before, step)
            line = f"{chance.choice([AGAIN, KEEP])} --config-file '{file}' {options}"
            self.deploys(line)

            after = self.parameters()
            if "QueueArns" in changed:
                after["QueueArns"] = ",".join(sorted(after["QueueArns"].split(",")))
            self.assertEqual(after, before | changed, f"SEED={seed}, step {step}: {line}")

    def test_saved_values_yield_to_the_stack_and_the_plan_says_so(self) -> None:
        self.deploys(f"{AGREED} --setup fast")
        self.colleague(f"--destination orders={INVOICES} {SET} MemorySize=1024 MigrateInDeploy=false")
        self.assertIn("The stack keeps its Destinations, MemorySize, MigrateInDeploy", self.deploys(f"{AGAIN} --producer billing"))
        self.has(QueueArns=INVOICES, MemorySize="1024", MigrateInDeploy="false", ProducerDatabaseUsers="shop,billing")
        self.assertNotIn("outdated", self.deploys(AGAIN))

    def test_an_edited_value_wins_from_then_on(self) -> None:
        self.deploys(f"{AGREED} --setup fast")
        edited = self.config.read_text().replace('MemorySize = "128"', "MemorySize = 512")
        self.config.write_text(edited, encoding="utf-8-sig", newline="\r\n")
        self.assertIn("MemorySize: 128 -> 512 (from samconfig.toml)", self.deploys(ASKED, typed="y\n"))
        self.colleague(f"{SET} MemorySize=1024 Linger=off")
        self.deploys(AGAIN)
        self.has(MemorySize="512", Linger="off")

    def test_a_parameter_can_be_appended_to_the_file(self) -> None:
        self.deploys()
        self.config.write_text(self.config.read_text() + "BatchSize = 7\n")
        self.deploys(AGAIN)
        self.has(BatchSize="7")

    def test_a_file_that_was_saved_for_another_account_stops_the_deploy(self) -> None:
        self.deploys()
        self.set_in_stack(self.parameters() | {"DatabaseName": "production"})
        self.aws.ids["210987654321"] = "123456789012"
        self.stops(AGAIN, "is set up for the DatabaseName production")

    def test_only_a_stack_from_sam_gets_the_migration_turned_on(self) -> None:
        self.deploys(f"{AGREED} {SET} MigrateInDeploy=false")
        for extension, line, migrates in [(".zip", AGAIN, "false"), ("", KEEP, "false"), ("", AGAIN, "true")]:
            self.config.unlink()
            self.aws.templates["outbox"] = self.aws.templates["outbox"].replace(".zip", extension)
            self.deploys(line)
            self.has(MigrateInDeploy=migrates)

    def test_the_record_is_saved_in_any_layout_of_the_file(self) -> None:
        arguments = read_arguments(["--config-file", str(self.config)])[0]
        known = {"PollMs": origins.Origin.TEAM, "BatchSize": origins.Origin.SAVED}
        for text in (
            '[default.deploy.parameters.parameter_overrides]\nPollMs = 5',
            '[default.deploy.parameters.parameter_overrides]\nPollMs = 5\n[other]\n[default.deploy.parameters]\nregion = "a"',
            '[default.deploy.parameters]\nparameter_overrides.PollMs = 5',
            '[default.deploy.parameters]\nparameter_overrides = {PollMs = 5}',
            '[default.global.parameters]\nparameter_overrides = "PollMs=5"',
            'default = {deploy = {parameters = {parameter_overrides = "PollMs=5"}}}',
        ):
            with self.subTest(text), redirect_stdout(None):
                self.config.write_text(text)
                for size in "12":
                    Saved(arguments).save({"stack_name": "a"}, {"PollMs": "5", "BatchSize": size}, known, "1")
                    saved = Saved(arguments)
                    self.assertEqual(origins.read(saved.record(), saved.parameters, "1"), {"PollMs": "team", "BatchSize": "saved"})


class FilesWithoutOrigins(Team):
    def setUp(self) -> None:
        super().setUp()
        self.deploys(f"{AGREED} --setup fast")
        self.config.write_text(re.sub(r"(?ms)^origins = \[.*?^\]\n", "", self.config.read_text()))

    def test_a_script_deploys_its_values_and_the_plan_names_its_changes(self) -> None:
        arguments = read_arguments(["--config-file", str(self.config)])[0]
        before, in_file = self.parameters(), Saved(arguments).parameters
        self.colleague(f"--destination orders={INVOICES} --producer web")
        self.stops(f"{ASKED} --producer billing", "shop,web -> shop,billing (partly from samconfig.toml)")
        self.assertIn(f"send to {QUEUE} instead of {INVOICES} (from samconfig.toml)", self.deploys(AGAIN))
        self.has(**before)
        self.assertEqual(Saved(arguments).parameters, in_file)

        self.colleague(f"--destination invoices={INVOICES}")
        self.stops(AGAIN, "lacks the destination invoices")

    def test_a_terminal_asks_once_about_each_value_even_after_the_file_was_saved_again(self) -> None:
        self.deploys(f"{AGAIN} {SET} BatchSize=50")
        for answers in ("n\ny\ny\n", "y\n"):
            self.colleague(f"--destination orders={INVOICES} {SET} MemorySize=1024")
            self.deploys(ASKED, typed=answers)
            self.has(QueueArns=INVOICES, MemorySize="128")


class KeepingTheCode(Team):
    def become_a_clone_without_rust(self) -> None:
        (self.folder / "template.yaml").write_text(TEMPLATE)
        self.enterContext(patch("outbox_deploy.clone.built", lambda name: self.folder / name))
        self.outbox.unlink()
        self.config.unlink()

    def keeps(self, options: str, **changed: str) -> str:
        before, template = self.parameters(), self.aws.templates["outbox"]
        succeeded, output = self.run_command(f"{KEEP} {options}")
        self.assertTrue(succeeded, output)
        self.assertEqual((self.parameters(), self.aws.writes), (before | changed, ["UpdateStack"]))
        self.assertEqual(self.aws.templates["outbox"], template)
        return output

    def follow_the_runbook(self, version: str) -> None:
        self.become_a_clone_without_rust()
        destinations = json.dumps(json.loads(self.parameters()["Destinations"]) | {"invoices": INVOICES})
        self.keeps(f"--destination invoices={INVOICES}", Destinations=destinations, QueueArns=f"{QUEUE},{INVOICES}")
        for name, value in RUNBOOK.items():
            output = self.keeps(f"{SET} {name}='{value}'", **{name: value})
            self.assertRegex(output, f"(?s)Not checked: .* settings.*keeps its code and template, of release {version}.*but not verified")
            self.assertNotRegex(output, "In the database|Missing on this machine")

    def test_the_runbook_needs_no_rust(self) -> None:
        self.deploys()
        self.follow_the_runbook(VERSION)

    def test_the_runbook_works_on_a_stack_of_the_last_release(self) -> None:
        self.deploys_with_the_last_release(AGREED)
        self.follow_the_runbook(self.version_of_the_stack())

    def test_the_runbook_works_on_a_newer_stack_with_values_that_this_release_refuses(self) -> None:
        self.deploys()
        self.make_the_stack_newer()
        self.set_in_stack(self.parameters() | {"LogLevel": "all", "Destinations": json.dumps({"orders": {"target": QUEUE, "future": 1}})})
        self.assertIn("lacks the program outbox of release 10.0.0", self.keeps(f"{SET} Future=off", Future="off"))
        self.follow_the_runbook("10.0.0")

    def test_an_incident_does_not_block_its_cure(self) -> None:
        self.deploys()
        self.aws.changed["shop-db"]["DBInstanceStatus"] = "storage-full"
        self.aws.call("sqs", "DeleteQueue", QueueUrl=self.aws.call("sqs", "GetQueueUrl", QueueName="orders")["QueueUrl"])
        (self.folder / "fails").touch()
        self.fails(f"{KEEP} {SET} RetentionHours=1", "deployed, but not verified")
        self.has(RetentionHours="1")
        self.assertIn("the relay is off", self.keeps(f"{SET} RelayEnabled=false", RelayEnabled="false"))

    def test_what_the_change_concerns_is_still_checked(self) -> None:
        self.stops(KEEP, "needs a deployed stack")
        self.aws.remove_nat()
        self.aws.add_instance("other-db", "db-OTHER")
        self.deploys()
        self.set_in_stack({name: value for name, value in self.parameters().items() if name != "PollMs"})
        for options, cause in [
            ("--database other-db", "is set up for"),
            (f"--destination gone={arn('sqs', 'gone')}", "target of gone doesn't exist"),
            (f"--destination events={arn('sns', 'events')}", "no route to sns"),
            (f"{SET} Architecture=x86_64", "built for arm64"),
            (f"{SET} PollMs=50", "has no parameter PollMs"),
            (f"{SET} Memorysize=512", "Did you mean MemorySize"),
            (f"{SET} MemorySize=5", "MemorySize must be"),
            (f"{SET} DatabasePauses=true", "DatabasePauses needs WakeUp"),
            (f"{SET} ReservedConcurrency=950", "can reserve only 900"),
            (f"{SET} AdminDatabaseUser=wrong", "would refuse to start"),
        ]:
            with self.subTest(options):
                self.stops(f"{KEEP} {options}", cause)

    def test_a_destination_is_checked_again_if_it_is_named_or_no_change_is(self) -> None:
        self.deploys()
        self.aws.call("sqs", "DeleteQueue", QueueUrl=self.aws.call("sqs", "GetQueueUrl", QueueName="orders")["QueueUrl"])
        for options in ("", f"--destination orders={QUEUE}"):
            self.stops(f"{KEEP} {options}", "target of orders doesn't exist")

    def test_it_says_what_it_has_not_looked_up(self) -> None:
        self.deploys(AGREED.replace(QUEUE, arn("sns", "events")))
        output = self.keeps(f"{SET} MemorySize=512", MemorySize="512")
        self.assertRegex(output, "(?s)Not checked: the database and the network.*only if the functions have a route to SQS")

    def test_a_terminal_offers_it_before_anything_is_built(self) -> None:
        self.deploys()
        self.become_a_clone_without_rust()
        self.stops(f"{AGAIN} {SET} MemorySize=512", "add --keep-code", "Rust")
        self.stops(f"{ASKED} {SET} MemorySize=512", "Keep the stack's code", "Rust", typed="n\n")
        self.assertNotIn("Keep the stack's code", self.run_command(ASKED, typed="")[1])
        self.assertTrue(self.run_command(f"{ASKED} {SET} MemorySize=512", typed="y\ny\n")[0])
        self.has(MemorySize="512")


class Plans(Team):
    def test_a_downgrade_is_called_one(self) -> None:
        self.deploys()
        self.make_the_stack_newer()
        self.stops(ASKED, f"DOWNGRADE the stack outbox from release 10.0.0 to release {VERSION}", "doesn't have: Future")

    def test_an_update_has_one_line_for_each_change_and_no_explanations(self) -> None:
        self.deploys(f"{AGREED} --destination old={QUEUE} --destination same={QUEUE}")
        wanted = json.dumps({"orders": {"target": INVOICES, "fair": True}, "same": QUEUE, "new": INVOICES})
        output = self.run_command(f"{ASKED} --keep-code --producer web {SET} {shlex.quote(f'Destinations={wanted}')}")[1]
        for line in (
            "REMOVE the destination old",
            f"Change the destination orders: send to {INVOICES} instead of {QUEUE}, set fair to true",
            f"Add the destination new: send to {INVOICES}",
            f"outbox --via outbox-admin resume orders --target {INVOICES} --reason 'new target'",
            "let web enqueue",
        ):
            self.assertIn(line, output)
        self.assertNotRegex(output, r"\{|same|QueueArns|let shop|CREATEROLE|Assumed")
        self.assertLessEqual(len(output.splitlines()), 20, output)

    def test_a_list_of_sources_changes_in_words_and_a_query_as_it_is(self) -> None:
        lines = of_parameter("Sources", '[{"name": "a"}, {"name": "b", "port": 1}]', '[{"name": "b"}, {"name": "c"}]')
        self.assertRegex("\n".join(lines), "^REMOVE the source a.*\nChange the source b: unset port\nAdd the source c$")
        self.assertEqual(of_parameter("Sources", "TABLE a", "TABLE b"), ["Sources: TABLE a -> TABLE b"])


def random_change(chance: random.Random, stack: dict[str, str], step: int) -> tuple[str, dict[str, str]]:
    """Returns options, and the parameters that they must change."""
    match chance.randrange(5):
        case 0:
            return f"--producer app{step}", {"ProducerDatabaseUsers": f"{stack['ProducerDatabaseUsers']},app{step}"}
        case 1:
            name, target = chance.choice(["orders", "invoices", "mail"]), chance.choice([QUEUE, INVOICES])
            targets = json.loads(stack["Destinations"]) | {name: target}
            granted = ",".join(sorted(set(targets.values())))
            return f"--destination {name}={target}", {"Destinations": json.dumps(targets), "QueueArns": granted}
        case 2:
            name, linger = chance.choice([("fast", "on"), ("cheapest", "off")])
            return f"--setup {name}", {"Linger": linger, "Metrics": "lean"}
    # Each list has the default, which a stack can't distinguish from no choice.
    values = {
        "MemorySize": ["256", "512", "1024"],
        "MigrateInDeploy": ["false", "true"],
        "Metrics": ["all", "lean"],
        "TopicArns": ["", arn("sns", "events")],
        "ReservedConcurrency": ["", "20"],
    }
    changed = {name: chance.choice(values[name]) for name in chance.sample(list(values), 2)}
    return " ".join([SET, *(f"{name}={value}" for name, value in changed.items())]), changed
