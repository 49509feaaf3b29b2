"""Runs `deploy --database` in a release folder, against scripted replies. infra/e2e runs it against an emulator."""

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
from contextlib import redirect_stderr, redirect_stdout
from functools import cache
from pathlib import Path
from unittest.mock import patch

import boto3
from cfnlint.api import lint
from outbox_deploy import command_line
from outbox_deploy.environment import evaluate
from outbox_deploy.template import FUNCTIONS, expanded, template_defaults
from scripted_aws import KEY, MASTER, NOW, Account, Json, arn, cluster, endpoint, instance, rule
from test_deploy import EXAMPLE, QUEUE, TEMPLATE, as_sam_reads

FOUR = f"--database shop-db --destination orders={QUEUE} --producer shop --alarm-email ops@example.com"
AGREED = f"{FOUR} --yes --change-network"
HOST = "shop-db.abc.eu-west-1.rds.amazonaws.com"
SET = "--parameter-overrides"
BY_HAND = (
    f"{SET} DatabaseHost={HOST} DatabaseName=shop DatabaseResourceId=db-BLUE MigrationSecretArn={MASTER}"
    " SubnetIds=subnet-appa,subnet-appb SecurityGroupIds=sg-app"
)
# Loading botocore's models takes longer than a test, so all tests share their clients.
SESSION = boto3.Session("none", "none", region_name="eu-west-1")
client = cache(SESSION.client)


class Case(unittest.TestCase):
    def setUp(self) -> None:
        self.aws = Account()
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="outbox deploy ")))
        self.config = self.folder / "samconfig.toml"
        (self.folder / "template.yaml").write_text(re.sub(r"\.\./functions/(\w+)", r"\1-arm64.zip", TEMPLATE))
        for name in FUNCTIONS:
            (self.folder / f"{name}-arm64.zip").write_text(name)
        self.outbox = self.folder / "outbox"
        self.outbox.write_text(f'#!/bin/sh\ncd "{self.folder}"\necho "$AWS_REGION $*$OUTBOX_VIA" >verified\ntest ! -e fails\n')
        self.outbox.chmod(0o755)
        for module in ("from_database", "config", "programs"):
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
        return {one["ParameterKey"]: one["ParameterValue"] for one in self.aws.stacks["outbox"]["Parameters"]}

    def has(self, **expected: str) -> None:
        self.assertEqual({name: self.parameters()[name] for name in expected}, expected)

    def prerequisites(self) -> Json:
        return {name: one["Properties"] for name, one in json.loads(self.aws.templates["outbox-setup"])["Resources"].items()}


class Deploying(Case):
    def test_four_values_end_in_a_verified_stack(self) -> None:
        output = self.deploys(FOUR, typed="y\nyes\n")
        self.has(DatabaseHost=HOST, DatabaseName="shop", DatabaseResourceId="db-BLUE", MigrationSecretArn=MASTER, MigrateInDeploy="true")
        self.has(SubnetIds="subnet-appa,subnet-appb", SecurityGroupIds="sg-FunctionGroup", AlarmTopicArn=arn("sns", "AlarmTopic"))
        self.has(QueueArns=QUEUE, ProducerDatabaseUsers="shop")
        self.assertEqual(self.aws.groups["sg-db"]["IpPermissions"], [rule(5432, "sg-FunctionGroup")])
        code = [self.aws.objects[key].decode() for key in re.findall('CodeUri: "s3://(.*)"', self.aws.templates["outbox"])]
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
        for typed in ("", "\n", "n\ny\n", "y\nn\n"):
            self.stops(FOUR, "nothing was changed", typed=typed)

    def test_an_instance_of_aurora_stands_for_its_cluster(self) -> None:
        self.aws.clusters.append(cluster("shop"))
        self.aws.database["DBClusterIdentifier"] = "shop"
        self.deploys()
        self.has(DatabaseHost=cluster("shop")["Endpoint"], DatabasePort="5433", DatabaseResourceId="cluster-ONE")
        self.changes_nothing("--database shop")

    def test_blue_and_green_are_listed_beside_the_ids_that_were_added(self) -> None:
        self.deploys()
        older = self.config.read_text()
        self.deploys(f"{AGREED} {SET} DatabaseResourceId=db-MINE MemorySize=512")
        self.config.write_text(older)
        self.aws.instances.append(instance("green", "db-GREEN"))
        for source, target in (("unrelated", "other-db"), ("shop-db", "green")):
            self.aws.blue_green.append({"Source": arn("rds", f"db:{source}"), "Target": arn("rds", f"db:{target}"), "Status": "AVAILABLE"})
        self.deploys()
        self.has(DatabaseResourceId="db-MINE,db-BLUE,db-GREEN", MemorySize="512")
        self.stops(f"{AGREED} --consumer billing", "would break its logical replication", "Switch over first")
        with patch.dict(self.aws.templates, outbox="Description: an older release"):
            self.stops(AGREED, "would break its logical replication")
        self.aws.blue_green.clear()
        self.aws.database["DbiResourceId"] = "db-GREEN"
        self.changes_nothing()

    def test_customer_keys_are_granted(self) -> None:
        self.aws.queues["orders"]["KmsMasterKeyId"] = "alias/orders"
        self.aws.secrets[MASTER]["KmsKeyId"] = f"{KEY}5"
        self.deploys()
        self.has(DestinationKmsKeyArns=KEY, SecretKmsKeyArn=f"{KEY}5")

    def test_a_failed_migration_shows_its_own_reason_and_is_not_saved(self) -> None:
        for login, outcome in (("first", "outbox-setup stays"), ("second", "UPDATE_ROLLBACK_COMPLETE")):
            self.aws.migration_error = f"no login {login}"
            self.fails(f"{AGREED} --producer {login}", f"COMPLETE. Migration: no login {login}", outcome)
            self.aws.migration_error = ""
            self.deploys()
            self.has(ProducerDatabaseUsers="shop")

    def test_a_failed_verify_fails_the_command(self) -> None:
        (self.folder / "fails").touch()
        self.fails(AGREED, "deployed, but not verified")

    def test_an_unconfirmed_address_is_not_verified_until_its_link_is_opened(self) -> None:
        self.aws.confirms = False
        self.aws.subscriptions.append({"Endpoint": "other@example.com", "SubscriptionArn": arn("sns", "a:0")})
        self.fails(AGREED, "don't reach ops@example.com", "Open the link")
        with patch("time.sleep", side_effect=KeyboardInterrupt):
            self.stops(FOUR, "Waiting", "not verified", typed="")
        with patch("time.sleep", lambda _: self.aws.subscriptions[1].update(SubscriptionArn=arn("sns", "a:1"))):
            self.deploys(FOUR, typed="")

    def test_an_expired_subscription_is_requested_again(self) -> None:
        self.deploys()
        self.aws.subscriptions.clear()
        self.deploys()
        self.assertEqual(self.aws.writes, ["Subscribe"])

    def test_the_release_brings_its_own_outbox(self) -> None:
        program = self.outbox.rename(self.folder / "elsewhere")
        self.stops(AGREED, "not on the PATH")
        with tarfile.open(self.folder / "outbox-0.5.0-macos-arm64.tar.gz", "w:gz") as archive:
            archive.add(program, "outbox")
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
        move = f"--database shop-db --yes {SET} Destinations= DestinationsFile=/opt/destinations.json"
        self.stops(move, "may not send", "QueueArns")
        self.deploys()
        self.deploys(move)
        self.has(QueueArns=QUEUE)

    def test_the_plan_names_a_destination_that_an_older_file_would_remove(self) -> None:
        self.deploys()
        older = self.config.read_text()
        self.deploys(f"{AGREED} --destination invoices={arn('sqs', 'invoices')}")
        self.config.write_text(older)
        self.stops(FOUR, "REMOVE the destination invoices")

    def test_a_guided_file_keeps_its_values_tags_role_and_bucket(self) -> None:
        role = "arn:aws:iam::123456789012:role/deploy"
        settings = f"""parameter_overrides = 'PollMs="50"'\ntags = 'team="the shop"'\nrole_arn = "{role}"\ns3_bucket = "ours"\n"""
        self.config.write_text(f"[default.deploy.parameters]\n{settings}")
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

    def test_a_second_database_needs_its_own_stack_and_environment(self) -> None:
        self.deploys()
        self.stops(f"{AGREED} --database other-db", f"is set up for {HOST}", "--stack-name")
        self.stops(f"{AGREED} --database other-db --stack-name other", "--config-env other")
        self.deploys(f"{AGREED} --database other-db --stack-name other --config-env other")
        self.assertEqual(list(tomllib.loads(self.config.read_text())), ["version", "default", "other"])
        self.changes_nothing()


class Network(Case):
    def test_an_isolated_vpc_gets_endpoints_at_their_price_in_a_valid_template(self) -> None:
        self.aws.way_out["State"] = "blackhole"
        self.stops(f"{FOUR} --yes", "no route to sqs", "no route to secretsmanager", "$29.20  VPC endpoints", "--change-network")
        self.deploys(f"{AGREED} {SET} ArchiveLocation=s3://archive DatabaseAuth=secret")
        made = self.prerequisites()
        self.assertEqual(made["SqsEndpoint"]["SubnetIds"], ["subnet-dba", "subnet-dbb"])
        self.assertEqual(made["S3Endpoint"]["RouteTableIds"], ["rtb-db"])
        self.assertEqual([one["CidrIp"] for one in made["EndpointGroup"]["SecurityGroupIngress"]], ["10.0.0.0/16", "10.1.0.0/16"])
        with_real_ids = re.sub(r'"(vpc|sg|subnet)-(\w+)"', lambda id: f'"{id[1]}-{id[2]:0>8}"', self.aws.templates["outbox-setup"])
        self.assertEqual(lint(with_real_ids), [])
        self.changes_nothing()
        self.deploys(f"{AGREED} --destination events={arn('sns', 'events')}")
        self.assertEqual(self.prerequisites().keys(), made.keys() | {"SnsEndpoint"})

    def test_a_topic_needs_no_sqs_endpoint_but_then_gets_no_test_message(self) -> None:
        self.aws.way_out["State"] = "blackhole"
        self.assertIn("No test message was sent", self.deploys(AGREED.replace(QUEUE, arn("sns", "events"))))
        self.assertNotIn("SqsEndpoint", self.prerequisites())

    def test_an_internet_gateway_is_no_route(self) -> None:
        self.aws.way_out = {"GatewayId": "igw-1", "State": "active"}
        self.stops(f"{FOUR} --yes", "no route to sqs", "add an endpoint")

    def test_a_transit_gateway_is_a_note(self) -> None:
        self.aws.way_out = {"TransitGatewayId": "tgw-1", "State": "active"}
        self.assertIn("Not checked: whether tgw-1 leads", self.deploys())

    def test_a_rule_counts_only_for_the_right_port_and_all_subnets(self) -> None:
        self.aws.groups["sg-db"]["IpPermissions"] = [rule(3306, "10.0.0.0/16"), rule(5432, "10.0.2.0/24"), rule(5432, "sg-app")]
        self.stops(f"{FOUR} --yes", "port 5432 to sg-db")
        self.aws.groups["sg-db"]["IpPermissions"].append(rule(5432, "10.0.3.0/24"))
        self.deploys(f"{FOUR} --yes")
        self.assertEqual(self.prerequisites().keys(), {"FunctionGroup", "AlarmTopic", "Code"})

    def test_a_closed_endpoint_needs_a_rule_despite_nat(self) -> None:
        self.aws.endpoints = [endpoint("sns", "sg-app"), endpoint("sqs", "sg-endpoint")]
        self.stops(f"{FOUR} --yes", "the sqs endpoint doesn't admit", "port 443 to sg-endpoint")

    def test_a_rule_that_someone_deleted_is_reported(self) -> None:
        self.deploys()
        self.aws.groups["sg-db"]["IpPermissions"].clear()
        self.stops(AGREED, "was deleted", "port 5432 to sg-db")


class Obstacles(Case):
    def test_iam_is_off_and_passwords_work_instead(self) -> None:
        self.aws.database["IAMDatabaseAuthenticationEnabled"] = False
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
            ({"DBName": ""}, "which database", "DatabaseName="),
        ]:
            with self.subTest(cause), patch.dict(self.aws.database, change):
                self.stops(AGREED, cause, cure)

    def test_obstacles_in_the_account(self) -> None:
        isolated = {"way_out": {"State": "blackhole"}}
        stack = {"StackName": "outbox", "CreationTime": NOW}
        for change, cause, cure in [
            ({"instances": []}, "no database shop-db", "--region"),
            ({"clusters": [cluster("shop-db")]}, "both named", arn("rds", "db:shop-db")),
            ({"secrets": {MASTER: {"DeletedDate": NOW}}}, "being deleted", "Restore it"),
            ({"queues": {}}, "target of orders doesn't exist", "Create it"),
            ({"free_addresses": 0}, "no subnet with free addresses", "Add a private subnet"),
            (isolated | {"has_dns": False}, "DNS settings are off", "Turn on"),
            (isolated | {"endpoints": [endpoint("sqs", "sg-endpoint", has_dns=False)]}, "vpce-sqs has no private DNS", "Turn on"),
            ({"stacks": {"outbox": stack | {"StackStatus": "ROLLBACK_COMPLETE"}}}, "is ROLLBACK_COMPLETE", "Delete it"),
            ({"stacks": {"outbox": stack | {"StackStatus": "UPDATE_IN_PROGRESS"}}}, "is UPDATE_IN_PROGRESS", "Wait"),
            ({"stacks": {"outbox": stack | {"StackStatus": "CREATE_COMPLETE"}}}, "wasn't made from this template", "--stack-name"),
        ]:
            with self.subTest(cause), patch.dict(vars(self.aws), change):
                self.stops(AGREED, cause, cure)

    def test_obstacles_in_the_values(self) -> None:
        self.aws.quota = 10
        self.aws.groups["sg-app"]["IpPermissionsEgress"] = [rule(5432, "sg-db")]
        self.aws.topics[arn("sns", "locked")] = {"KmsMasterKeyId": "alias/aws/sns"}
        self.aws.topics[arn("sns", "by-id")] = {"KmsMasterKeyId": "5678"}
        for options, cause, cure in [
            ("--database shop", "no database shop", "other-db, shop-db"),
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
            (f"{SET} DatabaseHost=shop.proxy-abc.rds.amazonaws.com", "proxy needs its own id", "DatabaseResourceId="),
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
        self.aws.database["PubliclyAccessible"] = True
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
        self.aws.database["IAMDatabaseAuthenticationEnabled"] = False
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
