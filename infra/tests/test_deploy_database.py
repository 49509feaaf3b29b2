"""Runs `deploy --database` in a release folder, against an account in moto. tests/e2e also runs the functions."""

import io
import json
import os
import platform
import re
import shlex
import sys
import tarfile
import tempfile
import tomllib
import unittest
import zipfile
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from unittest.mock import Mock, patch

from moto_account import HOST, MASTER, NOW, SESSION, Account, Json, arn, client, rule
from outbox_deploy import command_line
from outbox_deploy.environment import evaluate
from outbox_deploy.template import FUNCTIONS, expanded, template_defaults
from test_deploy import EXAMPLE, INFRA, QUEUE, TEMPLATE, as_sam_reads

VERSION = tomllib.loads((INFRA.parent / "Cargo.toml").read_text())["workspace"]["package"]["version"]
FOUR = f"--database shop-db --destination orders={QUEUE} --producer shop --alarm-email ops@example.com"
AGREED = f"{FOUR} --yes --change-network"
SET = "--parameter-overrides"
BY_HAND = (
    f"{SET} DatabaseHost={HOST} DatabaseName=shop DatabaseResourceId=db-BLUE MigrationSecretArn={MASTER}"
    " SubnetIds=subnet-appa,subnet-appb SecurityGroupIds=sg-app"
)

# It refuses a setting or a destinations file with the word "wrong". test_deploy_stand_ins compares it with the real program.
OUTBOX = """#!/bin/sh
cd "FOLDER"
[ "$1" != --version ] || exec /bin/echo "outbox VERSION (0123abc)"
if [ "$1" = settings ]; then
    name=$(/usr/bin/env | /bin/sed -n 's/^\\(OUTBOX_[A-Z_]*\\)=.*wrong.*/\\1/p')
    ! /bin/grep -qs wrong "$OUTBOX_DESTINATIONS_FILE" || name=OUTBOX_DESTINATIONS_FILE
    echo "{\\"problems\\": [${name:+\\"$name: refused\\"}], \\"missing\\": []}"
    exit
fi
echo "$AWS_REGION $*$OUTBOX_VIA" >verified
test ! -e fails
""".replace("VERSION", VERSION)


class Case(unittest.TestCase):
    def setUp(self) -> None:
        self.aws = Account()
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="outbox deploy ")))
        self.config = self.folder / "samconfig.toml"
        (self.folder / "template.yaml").write_text(re.sub(r"\.\./functions/(\w+)", r"\1-arm64.zip", TEMPLATE))
        for name in FUNCTIONS:
            (self.folder / f"{name}-arm64.zip").write_text(name)
        self.outbox = self.folder / "outbox"
        self.outbox.write_text(OUTBOX.replace("FOLDER", str(self.folder)))
        self.outbox.chmod(0o755)
        for module in ("from_database", "config", "outbox"):
            self.enterContext(patch(f"outbox_deploy.{module}.HERE", self.folder))
        self.enterContext(patch.dict(os.environ, PATH=str(self.folder), OUTBOX_VIA="another-admin"))
        self.enterContext(patch("boto3.Session", return_value=SESSION))
        self.enterContext(patch.object(SESSION, "client", lambda service, region, config: client(service, region)))
        self.enterContext(patch("botocore.client.BaseClient._make_api_call", lambda *call: self.aws.answer(*call)))

    def run_command(self, line: str, typed: str | None = None) -> tuple[bool, str]:
        """Returns whether it succeeded, and its output. With `typed`, it runs in a terminal."""
        output, keyboard = io.StringIO(), io.StringIO(typed)
        self.aws.calls.clear()
        with (
            patch.multiple(sys, argv=["deploy", *shlex.split(line)], stdin=keyboard),
            patch.object(keyboard, "isatty", return_value=typed is not None),
            redirect_stdout(output),
            redirect_stderr(output),
        ):
            try:
                command_line.main()
            except SystemExit as stop:
                return False, f"{output.getvalue()}{stop.code}"
        return True, output.getvalue()

    def deploys(self, line: str = AGREED, typed: str | None = None) -> str:
        succeeded, output = self.run_command(line, typed)
        self.assertTrue(succeeded, output)
        self.assertIn("deployed and verified", output)
        return output

    def fails(self, line: str, *texts: str, typed: str | None = None) -> None:
        succeeded, output = self.run_command(line, typed)
        self.assertFalse(succeeded, output)
        self.assertNotIn("and verified", output)
        for text in texts:
            self.assertIn(text, output)

    def stops(self, line: str, *texts: str, typed: str | None = None) -> None:
        before = self.config.exists() and self.config.read_bytes()
        self.fails(line, *texts, typed=typed)
        self.assertEqual((self.aws.writes, self.config.exists() and self.config.read_bytes()), ([], before))

    def changes_nothing(self, line: str = FOUR) -> None:
        before = self.config.read_bytes()
        self.assertIn("Nothing to change", self.deploys(line))
        self.assertEqual((self.aws.writes, self.config.read_bytes()), ([], before))

    def parameters(self) -> dict[str, str]:
        return self.aws.values_of("outbox")

    def has(self, **expected: str) -> None:
        self.assertEqual({name: self.parameters()[name] for name in expected}, expected)

    def as_written_by_hand(self) -> str:
        """The present file, with an empty record of saved values."""
        return re.sub(r'"\w+ saved \w+",', "", self.config.read_text())

    def layer(self, name: str, content: str) -> str:
        layer, path = arn("lambda", f"layer:files:{len(self.aws.layers) + 1}"), self.folder / f"layer{len(self.aws.layers)}.zip"
        with zipfile.ZipFile(path, "w") as archive:
            archive.writestr(name, content)
        self.aws.layers[layer] = path.as_uri()
        return layer

    def prerequisites(self) -> Json:
        return {name: one["Properties"] for name, one in json.loads(self.aws.templates["outbox-setup"])["Resources"].items()}


class Deploying(Case):
    def test_four_values_end_in_a_verified_stack(self) -> None:
        output = self.deploys(FOUR, typed="\ny\nyes\n")
        self.has(DatabaseHost=HOST, DatabaseName="shop", DatabaseResourceId="db-BLUE", MigrationSecretArn=MASTER, MigrateInDeploy="true")
        self.has(SubnetIds="subnet-appa,subnet-appb", SecurityGroupIds="sg-FunctionGroup", AlarmTopicArn=arn("sns", "AlarmTopic"))
        self.has(QueueArns=QUEUE, ProducerDatabaseUsers="shop")
        self.assertEqual(self.aws.admitted("sg-db"), [(5432, "sg-FunctionGroup")])
        code = [self.aws.read(key) for key in re.findall('CodeUri: "s3://(.*)"', self.aws.templates["outbox"])]
        self.assertEqual(code, list(FUNCTIONS))
        self.assertEqual((self.folder / "verified").read_text(), "eu-west-1 verify outbox\n")
        self.assertRegex(output, r"(?s)add a rule for port 5432 to sg-db.*Price: about \$\d.*network\? .*Deploy\? .*Creating")

    def test_a_second_run_changes_nothing_even_without_the_file(self) -> None:
        self.deploys()
        self.changes_nothing()
        self.changes_nothing("--database shop-db")
        self.config.unlink()
        self.deploys("--database shop-db")
        self.assertEqual(self.aws.writes, [])

    def test_new_code_updates_only_the_main_stack(self) -> None:
        self.deploys()
        (self.folder / "relay-arm64.zip").write_text("newer")
        self.deploys("--database shop-db --yes")
        self.assertEqual(self.aws.writes, ["PutObject"] * 4 + ["UpdateStack"])

    def test_nothing_is_changed_without_consent(self) -> None:
        self.stops(FOUR, "pass --change-network and --yes")
        self.stops(f"{FOUR} --yes", "doesn't admit the functions", "pass --change-network")
        for typed in ("", "\n", "n\nn\n", "n\ny\nn\n", "y\nn\n"):
            self.stops(FOUR, "network? [y/N]", "nothing was changed", typed=f"fast\n{typed}")

    def test_an_instance_of_aurora_stands_for_its_cluster(self) -> None:
        self.aws.add_cluster("shop", "shop-writer")
        self.deploys(f"{AGREED} --database shop-writer")
        self.has(DatabaseHost="shop.cluster", DatabasePort="5433", DatabaseResourceId="cluster-ONE")
        self.changes_nothing("--database shop")

    def test_blue_and_green_are_listed_beside_the_ids_that_were_added(self) -> None:
        self.deploys()
        older = self.as_written_by_hand()
        self.deploys(f"{AGREED} {SET} DatabaseResourceId=db-MINE MemorySize=512")
        self.config.write_text(older)
        # moto refuses a blue/green deployment with a managed password.
        self.aws.call("rds", "ModifyDBInstance", DBInstanceIdentifier="shop-db", ManageMasterUserPassword=False, MasterUserPassword="p" * 8)
        self.aws.ids[MASTER] = self.aws.ids.pop(self.aws.add_secret("master"))
        self.aws.add_instance("other-db", "db-OTHER", ManageMasterUserPassword=False, MasterUserPassword="p" * 8)
        for name, green_id in (("other-db", "db-UNRELATED"), ("shop-db", "db-GREEN")):
            made = self.aws.call("rds", "CreateBlueGreenDeployment", BlueGreenDeploymentName=name, Source=arn("rds", f"db:{name}"))
            deployment = made["BlueGreenDeployment"]
            green = deployment["Target"].rpartition(":")[2]
            self.aws.changed[green] = {"DbiResourceId": green_id, "IAMDatabaseAuthenticationEnabled": True}
        with patch.dict(self.aws.stacks):
            self.deploys(f"--database shop-db --keep-code --yes --config-file '{self.folder / 'other.toml'}'")
            self.has(DatabaseResourceId="db-MINE,db-BLUE,db-GREEN")
        self.deploys()
        self.has(DatabaseResourceId="db-MINE,db-BLUE,db-GREEN", MemorySize="512")
        self.stops(f"{AGREED} --consumer billing", "would break its logical replication", "Switch over first")
        with patch.dict(self.aws.templates, outbox="Description: an unknown release"):
            self.stops(AGREED, "would break its logical replication")
        self.aws.call("rds", "DeleteBlueGreenDeployment", BlueGreenDeploymentIdentifier=deployment["BlueGreenDeploymentIdentifier"])
        self.aws.changed["shop-db"]["DbiResourceId"] = "db-GREEN"
        self.changes_nothing()

    def test_customer_keys_are_granted(self) -> None:
        of_queue, of_secret = self.aws.add_key("alias/orders"), self.aws.add_key("alias/master")
        self.aws.set_queue("orders", KmsMasterKeyId="alias/orders")
        self.deploys(f"{AGREED} {SET} MigrationSecretArn={self.aws.add_secret('master', KmsKeyId=of_secret)}")
        self.has(DestinationKmsKeyArns=of_queue, SecretKmsKeyArn=of_secret)

    def test_the_key_of_a_classic_bus_is_granted_however_the_bus_names_it(self) -> None:
        keys = [self.aws.add_key(f"alias/bus{number}") for number in range(4)]
        names = [keys[0], keys[1].rpartition("/")[2], "alias/bus2", arn("kms", "alias/bus3")]
        buses = [self.aws.call("events", "CreateEventBus", Name=f"bus{n}", KmsKeyIdentifier=name) for n, name in enumerate(names)]
        buses.append(self.aws.call("events", "CreateEventBus", Name="plain"))
        line = " ".join([AGREED, *(f"--destination bus{n}={bus['EventBusArn']}" for n, bus in enumerate(buses))])
        with patch.object(self.aws, "denied", {"DescribeKey"}):
            self.assertIn("needs DestinationKmsKeyArns, because you may not call kms:DescribeKey", self.deploys(line))
        self.assertIn(f"DestinationKmsKeyArns: {keys[0]} ->", self.deploys(line))
        self.has(DestinationKmsKeyArns=",".join(keys))
        self.changes_nothing()

    def test_the_size_limit_of_a_target_becomes_its_max_bytes(self) -> None:
        self.aws.set_queue("orders", MaximumMessageSize="262144")
        self.aws.set_queue("invoices", MaximumMessageSize="1048576")
        bodies = {"target": QUEUE, "claim_check": "s3://bodies"}
        given = {"a": QUEUE, "b": {"target": QUEUE, "max_bytes": 2048}, "c": bodies | {"claim_check_above": 500_000}}
        given["d"] = arn("sqs", "invoices")
        self.deploys(f"{AGREED} {SET} ClaimCheckLocation=s3://bodies " + shlex.quote(f"Destinations='{json.dumps(given)}'"))
        small = {"target": QUEUE, "max_bytes": 262144}
        expected = given | {"orders": small, "a": small, "c": small | bodies | {"claim_check_above": 262144}}
        self.assertEqual(json.loads(self.parameters()["Destinations"]), expected)
        self.changes_nothing()

    def test_a_failed_first_migration_keeps_the_stack_and_the_cured_command_finishes_it(self) -> None:
        self.aws.migration_error = "no login shpo"
        for _ in range(2):
            self.fails(f"{AGREED} --producer shpo", "Migration: no login shpo", "/aws/lambda/outbox-admin", "run this command again")
            self.has(ScheduleState="DISABLED", MigrateInDeploy="false")
            self.assertFalse(self.config.exists())
        self.aws.migration_error = ""
        self.assertIn("Finish the stack outbox", self.deploys())
        self.assertEqual([call for call in self.aws.writes if call != "PutObject"], ["UpdateStack"])
        self.has(ProducerDatabaseUsers="shop", ScheduleState="ENABLED", MigrateInDeploy="true")
        self.changes_nothing()

    def test_a_stack_that_cannot_be_created_stays_and_the_cured_command_finishes_it(self) -> None:
        for migrates in ("true", "false"):
            self.aws.stacks.pop("outbox", None)
            self.config.unlink(missing_ok=True)
            line = f"{AGREED} {SET} MigrateInDeploy={migrates}"
            self.aws.resource_error = "it already exists"
            for status in ("CREATE_FAILED", "UPDATE_FAILED", "UPDATE_FAILED"):
                self.fails(line, f"is now {status}. RelayLogGroup: it already exists", "The stack outbox stays")
            self.aws.resource_error = "Replacement type updates not supported on stack with disable-rollback"
            self.fails(line, "delete the stack first")
            self.aws.resource_error = ""
            self.assertIn("Finish the stack outbox", self.deploys(line))
            self.has(ScheduleState="ENABLED", MigrateInDeploy=migrates)
            self.assertNotIn("DisableRollback", [request for call, request in self.aws.requests if call == "UpdateStack"][-1])
            self.changes_nothing()

    def test_a_working_stack_is_never_updated_without_a_rollback(self) -> None:
        self.deploys()
        self.aws.stacks["outbox"]["StackStatus"] = "UPDATE_FAILED"
        self.stops(AGREED, "Finish its rollback")

    def test_the_plan_says_what_the_master_needs(self) -> None:
        self.stops(FOUR, "Yours must exist", "needs CREATEROLE", "the stack stays")

    def test_a_failed_later_migration_shows_its_own_reason_and_is_not_saved(self) -> None:
        self.deploys()
        for login in ("first", "second"):
            self.aws.migration_error = f"no login {login}"
            self.fails(f"{AGREED} --producer {login}", f"UPDATE_ROLLBACK_COMPLETE. Migration: no login {login}")
        self.changes_nothing()

    def test_schedules_that_the_user_has_turned_off_stay_off(self) -> None:
        self.deploys(f"{AGREED} {SET} ScheduleState=DISABLED MigrateInDeploy=false")
        self.config.unlink()
        self.deploys()
        self.has(ScheduleState="DISABLED")

    def test_it_waits_for_a_busy_stack_and_says_why(self) -> None:
        self.deploys()
        self.aws.stacks["outbox"] |= {"StackStatus": "DELETE_IN_PROGRESS", "StackId": "outbox"}
        self.aws.add_event("outbox", "AdminFunction", "DELETE_IN_PROGRESS", ResourceType="AWS::Lambda::Function")
        deleted = patch("outbox_deploy.stack.time", sleep=lambda _: self.aws.stacks.pop("outbox"))
        with patch("outbox_deploy.progress.SILENCE_SECONDS", 0), deleted:
            output = self.deploys()
        self.assertRegex(output, "(?s)Waiting for AdminFunction .delete in progress.*network interfaces.*Create the stack outbox")

    def test_a_failed_verify_fails_the_command(self) -> None:
        (self.folder / "fails").touch()
        self.fails(AGREED, "deployed, but not verified")

    def test_an_unconfirmed_address_is_not_verified_until_its_link_is_opened(self) -> None:
        self.aws.confirms = False
        self.aws.call("sns", "Subscribe", TopicArn=arn("sns", "events"), Protocol="email", Endpoint="other@example.com")
        self.fails(f"{AGREED} {SET} AlarmTopicArn={arn('sns', 'events')}", "don't reach ops@example.com", "Open the link")
        with patch("outbox_deploy.alarms.time", monotonic=lambda: 0, sleep=Mock(side_effect=KeyboardInterrupt)):
            self.stops(FOUR, "Waiting", "not verified", typed="")
        with patch("outbox_deploy.alarms.time", monotonic=lambda: 0, sleep=lambda _: setattr(self.aws, "confirms", True)):
            self.deploys(FOUR, typed="")

    def test_a_stack_has_no_alarm_topic_only_with_the_word_none(self) -> None:
        without_address = AGREED.replace("--alarm-email ops@example.com", "")
        self.stops(f"{without_address} {SET} AlarmTopicArn=", "would notify nobody")
        self.assertIn("to nobody", self.deploys(f"{without_address} {SET} AlarmTopicArn=none"))
        self.has(AlarmTopicArn="none")
        self.deploys()
        self.has(AlarmTopicArn=arn("sns", "AlarmTopic"))

    def test_an_expired_subscription_is_requested_again(self) -> None:
        self.deploys()
        [subscription] = self.aws.call("sns", "ListSubscriptions")["Subscriptions"]
        self.aws.call("sns", "Unsubscribe", SubscriptionArn=subscription["SubscriptionArn"])
        self.deploys()
        self.assertEqual(self.aws.writes, ["Subscribe"])

    def test_the_release_brings_its_own_outbox(self) -> None:
        program = self.outbox.rename(self.folder / "elsewhere")
        self.stops(AGREED, "not on the PATH")
        with tarfile.open(self.folder / f"outbox-{VERSION}-macos-arm64.tar.gz", "w:gz") as archive:
            archive.add(program, "outbox")
        (self.folder / "outbox-0.1.0-macos-arm64.tar.gz").write_text("left by an earlier release")
        with patch.object(platform, "system", return_value="Darwin"), patch.object(platform, "machine", return_value="arm64"):
            self.deploys()


class Saving(Case):
    def test_sam_deploys_the_saved_file_with_the_same_parameters(self) -> None:
        self.deploys()
        with patch("outbox_deploy.with_sam.sam") as sam, patch("outbox_deploy.with_sam.HERE", self.folder):
            self.assertTrue(self.run_command("")[0])
        words = list(sam.call_args.args)
        self.assertEqual(template_defaults(TEMPLATE) | as_sam_reads(words[words.index(SET) + 1 :]), self.parameters())

    def test_the_unfilled_example_is_filled_in_and_keeps_comments_and_additions(self) -> None:
        self.config.write_text(f"{EXAMPLE}WakeUp = true # ours\n", encoding="utf-8-sig", newline="\r\n")
        self.deploys()
        self.has(WakeUp="true", DatabaseHost=HOST)
        self.assertIn("WakeUp = true # ours", self.config.read_text())
        self.assertNotIn("CHANGE-ME", self.config.read_text())
        self.changes_nothing()

    def test_the_unfilled_example_does_not_replace_the_topic_of_a_stack(self) -> None:
        self.deploys(f"{AGREED} {SET} AlarmTopicArn={arn('sns', 'events')}")
        self.config.write_text(EXAMPLE)
        self.assertIn("Nothing to change", self.deploys())

    def test_moving_the_destinations_to_a_file_keeps_the_permissions(self) -> None:
        move = f"--database shop-db --yes {SET} Destinations= DestinationsFile=/opt/d.json Layers={self.layer('d.json', '{}')}"
        self.stops(move, "may not send", "QueueArns")
        self.deploys()
        self.deploys(move)
        self.has(QueueArns=QUEUE)

    def test_a_destinations_file_is_read_from_the_last_layer_that_has_it(self) -> None:
        self.deploys()
        good, bad, nested = self.layer("./d.json", "{}"), self.layer("d.json", "wrong"), self.layer("opt/d.json", "{}")
        move = f"--database shop-db --yes {SET} Destinations= DestinationsFile=/opt/d.json"
        self.stops(f"{move} Layers={good},{bad},{nested}", "relay function would refuse to start", "Correct DestinationsFile")
        self.stops(f"{move} Layers={nested}", "No layer has", "the file as d.json")
        self.stops(move, "No layer has")
        self.stops(f"{move} Layers={good}0", "doesn't exist", "Correct Layers")
        self.stops(f"{move} DestinationsFile=./d.json", "The functions have no ./d.json", "Lambda layer")
        self.assertNotIn("Not checked", self.deploys(f"{move} Layers={bad},{good}"))
        self.aws.denied = {"GetLayerVersionByArn"}
        self.assertIn("Not checked: DestinationsFile", self.deploys("--database shop-db"))

    def test_a_setting_that_a_function_refuses_changes_nothing(self) -> None:
        self.deploys()
        self.stops(f"{AGREED} {SET} AdminDatabaseUser=wrong", "purge function would refuse to start", "Correct AdminDatabaseUser")
        self.outbox.write_text("#!/bin/sh\ntest $1 = verify || echo unexpected argument >&2")
        self.assertRegex(self.deploys(), "Not checked: whether the functions accept their settings, because .* older release")

    def test_an_older_file_removes_no_destination_unasked(self) -> None:
        self.deploys()
        older = self.as_written_by_hand()
        self.deploys(f"{AGREED} --destination invoices={arn('sqs', 'invoices')}")
        self.config.write_text(older)
        self.stops(AGREED, f"{self.config} lacks the destination invoices")
        self.stops(FOUR, "REMOVE the destination invoices", typed="y\nn\n")
        self.assertIn("Nothing to change", self.deploys(FOUR, typed="\n"))
        self.config.write_text(older)
        [cure] = re.findall(f"{SET} 'Destinations=.*", self.run_command(AGREED)[1])
        self.deploys(f"{AGREED} {cure}")
        self.has(QueueArns=QUEUE)

    def test_a_file_does_not_move_the_stack(self) -> None:
        self.deploys()
        for name in ("DatabaseHost", "DatabaseName", "Schema"):
            self.config.write_text(f'[default.deploy.parameters.parameter_overrides]\n{name} = "staging"')
            self.stops(AGREED, f"is set up for the {name}", f"{self.config} sets {name}")
        self.assertIn("MOVE the relay", self.deploys(f"{AGREED} --stack-name outbox {SET} Schema=staging"))

    def test_the_command_for_a_second_database_does_not_move_the_stack(self) -> None:
        self.deploys()
        for place in ("DatabaseName=staging", "DatabaseHost=staging.example.com"):
            second = f"{FOUR.replace(QUEUE, arn('sqs', 'invoices'))} {SET} {place}"
            self.stops(f"{second} --yes", "would move the stack", "--stack-name outbox")
            self.stops(second, "Move the stack outbox", typed="\ny\n")

    def test_an_older_file_removes_no_target_of_a_destinations_file_unasked(self) -> None:
        self.deploys()
        again = "--database shop-db --yes"
        self.deploys(f"{again} {SET} Destinations= DestinationsFile=/opt/d.json Layers={self.layer('d.json', '{}')}")
        older = self.as_written_by_hand()
        self.deploys(f"{again} {SET} QueueArns={QUEUE},{arn('sqs', 'invoices')}")
        self.config.write_text(older)
        self.stops(again, f"QueueArns in {self.config} lacks {arn('sqs', 'invoices')}")
        self.deploys(f"{again} {SET} QueueArns={QUEUE}")

    def test_the_file_of_a_deleted_stack_is_named(self) -> None:
        self.deploys()
        self.aws = Account()
        self.stops(AGREED, "no security group", f"{self.config} sets", "is not deployed")
        self.config.unlink()
        self.deploys()

    def test_a_guided_file_keeps_its_values_tags_role_and_bucket(self) -> None:
        role = "arn:aws:iam::123456789012:role/deploy"
        settings = f"""parameter_overrides = 'PollMs="50"'\ntags = 'team="the shop"'\nrole_arn = "{role}"\ns3_bucket = "ours"\n"""
        self.config.write_text(f"[default.deploy.parameters]\n{settings}")
        self.aws.add_bucket("ours")
        self.deploys()
        self.has(PollMs="50")
        self.assertEqual([self.aws.stacks["outbox"][key] for key in ("Tags", "RoleARN")], [[{"Key": "team", "Value": "the shop"}], role])
        self.assertIn("s3://ours/", self.aws.templates["outbox"])
        self.changes_nothing()

    def test_a_file_of_inline_tables_is_saved(self) -> None:
        self.config.write_text('default = {deploy = {parameters = {stack_name = "outbox"}}}')
        self.deploys()
        self.assertIn(HOST, self.config.read_text())
        self.changes_nothing()

    def test_a_new_target_keeps_its_options_and_replaces_the_old_permission(self) -> None:
        self.deploys(f"{AGREED} {SET} " + shlex.quote(f"Destinations='{json.dumps({'orders': {'target': QUEUE, 'fair': True}})}'"))
        self.deploys(f"--database shop-db --yes --destination orders={arn('sqs', 'invoices')} --producer web --consumer billing")
        self.has(QueueArns=arn("sqs", "invoices"), ProducerDatabaseUsers="shop,web", ConsumerDatabaseUsers="billing")
        self.assertTrue(json.loads(self.parameters()["Destinations"])["orders"]["fair"])

    def test_a_new_stacks_logins_are_named_after_it(self) -> None:
        long = "a-stack-whose-name-is-far-too-long-for-a-login-number"
        for name in ("Shop-prod", "pg-shop", f"{long}-1", f"{long}-2"):
            self.config.unlink(missing_ok=True)
            self.deploys(f"{AGREED} --stack-name {name}")
        logins = [
            parameter["ParameterValue"]
            for stack in self.aws.stacks.values()
            for parameter in stack["Parameters"]
            if parameter["ParameterKey"] in ("RelayDatabaseUser", "AdminDatabaseUser")
        ]
        self.assertEqual(len({login[:63] for login in logins}), 8)
        self.assertLessEqual({"shop_prod_relay_login", "shop_prod_admin_login", "outbox_pg_shop_relay_login"}, set(logins))
        self.assertTrue(all(re.fullmatch(r"[a-z0-9_]{1,63}", login) for login in logins), logins)

    def test_a_new_stack_with_the_default_name_avoids_the_former_default_logins_and_a_live_one_keeps_them(self) -> None:
        def logins() -> list[str]:
            parameters = {one["ParameterKey"]: one["ParameterValue"] for one in self.aws.stacks["outbox"]["Parameters"]}
            return [parameters["RelayDatabaseUser"], parameters["AdminDatabaseUser"]]

        self.deploys()
        self.assertRegex(" ".join(logins()), r"^outbox_([0-9a-f]{8})_relay_login outbox_\1_admin_login$")
        self.deploys(f"{AGREED} {SET} RelayDatabaseUser=outbox_relay_login AdminDatabaseUser=outbox_admin_login")
        self.config.unlink()
        self.deploys(f"{AGREED} {SET} PollMs=50")
        self.assertEqual(logins(), ["outbox_relay_login", "outbox_admin_login"])

    def test_an_existing_stack_keeps_its_logins_and_a_given_name_wins(self) -> None:
        self.deploys(f"{AGREED} --stack-name shop {SET} RelayDatabaseUser=outbox_relay_login AdminDatabaseUser=operator")
        self.config.unlink()
        self.deploys(f"{AGREED} --stack-name shop {SET} PollMs=50")
        parameters = {one["ParameterKey"]: one["ParameterValue"] for one in self.aws.stacks["shop"]["Parameters"]}
        self.assertEqual((parameters["RelayDatabaseUser"], parameters["AdminDatabaseUser"]), ("outbox_relay_login", "operator"))

    def test_a_stack_without_names_for_its_logins_gets_its_own(self) -> None:
        self.deploys(f"{AGREED} --stack-name shop")
        self.config.unlink()
        for parameter in self.aws.stacks["shop"]["Parameters"]:
            if parameter["ParameterKey"] in ("RelayDatabaseUser", "AdminDatabaseUser"):
                parameter["ParameterValue"] = ""
        self.deploys(f"{AGREED} --stack-name shop")
        parameters = {one["ParameterKey"]: one["ParameterValue"] for one in self.aws.stacks["shop"]["Parameters"]}
        self.assertEqual((parameters["RelayDatabaseUser"], parameters["AdminDatabaseUser"]), ("shop_relay_login", "shop_admin_login"))

    def test_a_second_database_needs_its_own_stack_and_environment(self) -> None:
        self.aws.add_instance("other-db", "db-OTHER")
        self.deploys()
        self.stops(f"{AGREED} --database other-db", f"is set up for {HOST}", "--stack-name")
        self.stops(f"{AGREED} --database other-db --stack-name other", "--config-env other")
        self.deploys(f"{AGREED} --database other-db --stack-name other --config-env other")
        self.assertEqual(list(tomllib.loads(self.config.read_text())), ["version", "default", "other"])
        self.changes_nothing()


class Obstacles(Case):
    def test_iam_is_off_and_passwords_work_instead(self) -> None:
        self.aws.call("rds", "ModifyDBInstance", DBInstanceIdentifier="shop-db", EnableIAMDatabaseAuthentication=False)
        self.stops(AGREED, "IAM authentication is off", "modify-db-instance --db-instance-identifier shop-db", "DatabaseAuth=secret")
        self.deploys(f"{AGREED} {SET} DatabaseAuth=secret")
        self.has(RelaySecretArn=arn("secretsmanager", "secret:RelaySecret"), AdminSecretArn=arn("secretsmanager", "secret:AdminSecret"))

    def test_obstacles_in_the_database(self) -> None:
        for change, cause, cure in [
            ({"Engine": "mysql"}, "runs mysql", "another --database"),
            ({"EngineVersion": "13.20"}, "Postgres 13", "14 or newer"),
            ({"DBInstanceStatus": "stopped"}, "is stopped", "Start it"),
            ({"DBInstanceStatus": "creating", "Endpoint": {}}, "is creating", "wait"),
            ({"ReadReplicaSourceDBInstanceIdentifier": "main"}, "read replica", "--database main"),
            ({"MasterUserSecret": {}}, "doesn't manage the master password", "MigrationSecretArn="),
            ({"MasterUserSecret": {}, "VPCNetworkingEnabled": False}, "signs in only with IAM", "MigrateInDeploy=false"),
            ({"DBName": ""}, "which database", "DatabaseName="),
        ]:
            with self.subTest(cause), patch.dict(self.aws.changed["shop-db"], change):
                self.stops(AGREED, cause, cure)

    def test_obstacles_in_the_account(self) -> None:
        self.aws.add_cluster("shop-db")
        self.stops(AGREED, "both named", arn("rds", "db:shop-db"))
        self.stops(f"{AGREED} --database {arn('rds', 'cluster:shop-db')}", "has no instance", "Add a writer")
        secret = self.aws.add_secret("master")
        self.aws.call("secretsmanager", "DeleteSecret", SecretId=secret)
        self.aws.changed |= {name: {"AvailableIpAddressCount": 0} for name in self.aws.ids if name.startswith("subnet-")}
        line = f"{AGREED} --database {arn('rds', 'db:shop-db')} --destination gone={arn('sqs', 'gone')} {SET} MigrationSecretArn={secret}"
        self.stops(line, "being deleted", "target of gone doesn't exist", "no subnet with free addresses")

    def test_obstacles_in_the_stack(self) -> None:
        for status, cause, cure in [
            ("ROLLBACK_COMPLETE", "is ROLLBACK_COMPLETE", "Delete it"),
            ("REVIEW_IN_PROGRESS", "is REVIEW_IN_PROGRESS", "Delete it"),
            ("CREATE_COMPLETE", "wasn't made from this template", "--stack-name"),
        ]:
            with self.subTest(cause):
                self.aws.stacks["outbox"] = {"StackName": "outbox", "CreationTime": NOW, "StackStatus": status}
                self.stops(AGREED, cause, cure)

    def test_obstacles_in_the_values(self) -> None:
        self.aws.quota = 10
        everything = {"IpProtocol": "-1", "IpRanges": [{"CidrIp": "0.0.0.0/0"}]}
        self.aws.ec2("RevokeSecurityGroupEgress", GroupId="sg-app", IpPermissions=[everything])
        self.aws.ec2("AuthorizeSecurityGroupEgress", GroupId="sg-app", IpPermissions=[rule(5432, "sg-db")])
        self.aws.add_instance("other-db", "db-OTHER")
        key = self.aws.add_key("alias/of-aws").rpartition("/")[2]
        self.aws.changed[key] = {"KeyManager": "AWS"}
        for name, its_key in (("locked", "alias/aws/sns"), ("by-id", key)):
            self.aws.call("sns", "CreateTopic", Name=name, Attributes={"KmsMasterKeyId": its_key})
        for options, cause, cure in [
            ("--database shop", "no database shop", "shop-db, other-db"),
            (f"--database {HOST}", "not a host", "the name in RDS"),
            ("--alarm-email ops", "--alarm-email", "give one address"),
            (f"--destination {QUEUE}", "--destination", "a name and a target"),
            (f"--destination bus={arn('events', 'event-bus/shop')}", "target of bus doesn't exist", "Create it"),
            (" ".join(f"--destination queue{n}={QUEUE}" for n in range(60)), "allows 4,096 bytes", "DestinationsFile"),
            (f"--destination far={QUEUE.replace('eu-', 'us-')} {SET} SubnetIds=subnet-dba", "no route to sqs in us-west-1", "NAT"),
            (f"{SET} ReservedConcurrency=3", "can reserve only 0", "Service Quotas"),
            (f"{SET} WakeUp=true \"Sources='TABLE tenant'\"", "14 functions at once", "Lower SourceConcurrency"),
            (f"{SET} SecurityGroupIds=sg-app", "may not connect to sqs", "outbound rule for port 443"),
            (f"{SET} SecurityGroupIds=sg-gone", "no security group sg-gone", "Correct"),
            (f"{SET} SubnetIds=subnet-gone", "no subnet subnet-gone", "Correct"),
            (f"{SET} SubnetIds=", "is private", "SubnetIds="),
            (f"{SET} AlarmTopicArn={arn('sns', 'locked')}", "its key is alias/aws/sns", "allows CloudWatch"),
            (f"{SET} AlarmTopicArn={arn('sns', 'by-id')}", "its key is alias/aws/sns", "allows CloudWatch"),
            (f"{SET} AlarmTopicArn={arn('sns', 'gone')}", "doesn't exist", "AlarmTopicArn"),
            (f"{SET} Ipv6DualStack=on", "no IPv6 addresses in subnet-appa, subnet-appb", "Ipv6DualStack=off"),
            (f"{SET} DatabaseResourceId=db-A,db-B,db-C,db-D", "takes 4 ids", "still in use"),
            (f"{SET} MemorySize=lots", "MemorySize must be", "from 128"),
            (f"{SET} WakeUp=yes", "WakeUp must be", "true, false"),
            (f"{SET} MemorySize=５１２", "MemorySize must be", "from 128"),
            (f"{SET} Schema={'s' * 64}", "Schema must be", "at most 63"),
            (f"{SET} Schema=", "Schema must be", "not empty"),
            (f"{SET} QueueArns=orders", "QueueArns must be", "ARNs"),
            ("--stack-name ''", "--stack-name is empty", "Give it a value"),
        ]:
            with self.subTest(cause):
                self.stops(f"{AGREED} {options}", cause, cure)

    def test_an_option_that_the_relay_cannot_read_is_refused(self) -> None:
        for option, value in {"on_dead": "Hold", "envelope": "json", "fair": "true", "max_bytes": "256k"}.items():
            with self.subTest(option):
                destinations = json.dumps({"orders": {"target": QUEUE, option: value}})
                self.stops(f"{AGREED} {SET} " + shlex.quote(f"Destinations='{destinations}'"), f"{option} must be")

    def test_mistakes_in_the_settings_of_the_file(self) -> None:
        for line, cure in [
            ("stack_name = 5", "in quotes"),
            ("s3_bucket = true", "in quotes"),
            ("tags = 5", "NAME=VALUE"),
            ("tags = [1]", "NAME=VALUE"),
            ('stack-name = "staging"', "Did you mean stack_name?"),
        ]:
            with self.subTest(line):
                self.config.write_text(f"[default.deploy.parameters]\n{line}\n")
                self.stops(AGREED, cure)

    def test_a_broken_rule_of_the_template_creates_nothing(self) -> None:
        self.aws.changed["shop-db"]["PubliclyAccessible"] = True
        for values, cure in [
            ("DatabasePauses=true", "DatabasePauses needs WakeUp"),
            ("WakeUp=true ReservedConcurrency=2", "3 or more"),
            ("WakeUp=true \"Schedule='rate(5 minutes)'\"", "With WakeUp, use the Schedule"),
            ("SubnetIds= SecurityGroupIds=sg-app", "Set SubnetIds, or leave"),
        ]:
            with self.subTest(values):
                self.stops(f"{AGREED} {SET} {values}", "don't fit together", cure)

    def test_each_rule_can_be_evaluated(self) -> None:
        for one in expanded()["Rules"].values():
            for assertion in one["Assertions"]:
                self.assertIsInstance(evaluate(assertion["Assert"], template_defaults(TEMPLATE)), bool)

    def test_all_obstacles_are_named_in_one_run(self) -> None:
        self.aws.changed["shop-db"]["IAMDatabaseAuthenticationEnabled"] = False
        self.stops("--database shop-db", "IAM authentication is off", "no destination", "notify nobody")

    def test_each_branch_of_the_settings_can_be_measured(self) -> None:
        known = template_defaults(TEMPLATE) | {"WakeQueue": "", "ProbeQueue": ""}
        functions = [expanded()["Resources"][f"{name.title()}Function"] for name in FUNCTIONS]
        nodes = [node for function in functions for node in function["Properties"]["Environment"]["Variables"].values()]
        while nodes:
            node = nodes.pop()
            self.assertIsInstance(evaluate(node, known), str | None)
            nodes += node["Fn::If"][1:] if "Fn::If" in node else []


class Denials(Case):
    def test_values_can_be_given_by_hand(self) -> None:
        self.aws.denied = {"rds", "ec2", "lambda", "secretsmanager", "sqs", "DescribeStackEvents"}
        self.stops(AGREED, "you may not call rds:", *(f"{name}=..." for name in re.findall(r"(\w+)=", BY_HAND)))
        self.assertIn("Not checked: Lambda's quota", self.deploys(f"{FOUR} --yes {BY_HAND}"))
        self.changes_nothing()
        self.stops(f"{AGREED} --database other-db", "doesn't seem to be other-db", "--stack-name")

    def test_each_denied_look_up_is_a_note(self) -> None:
        self.deploys(f"{AGREED} {BY_HAND}")
        needed = {"GetCallerIdentity", "DescribeStacks", "ListSubscriptionsByTopic", *self.aws.writes}
        # Nothing goes unchecked without these: they only show progress, or the name is an instance's.
        for operation in sorted(set(self.aws.calls) - needed - {"DescribeStackEvents", "DescribeDBClusters"}):
            with self.subTest(operation):
                self.aws = Account()
                self.aws.denied = {operation}
                self.config.unlink(missing_ok=True)
                self.assertRegex(self.deploys(f"{AGREED} {BY_HAND}"), f"Not checked: .*may not call \\w+:{operation}")

    def test_a_queue_that_sqs_hides_is_a_note(self) -> None:
        self.assertIn("or you may not call sqs:GetQueueUrl", self.deploys(AGREED.replace(QUEUE, arn("sqs", "hidden"))))

    def test_a_subscription_that_cannot_be_read_is_not_verified(self) -> None:
        self.aws.denied = {"ListSubscriptionsByTopic"}
        self.fails(AGREED, "unknown whether ops@example.com has confirmed")
