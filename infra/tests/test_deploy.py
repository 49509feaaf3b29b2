"""Runs infra/deploy with a `sam` that records its calls, and reads the parameters with the real SAM CLI's parser."""

import contextlib
import json
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import tomllib
import unittest
from pathlib import Path

from outbox_deploy.common import Error
from outbox_deploy.destination_rules import OPTIONS
from outbox_deploy.destinations import grants
from samcli.cli.types import CfnParameterOverridesType

INFRA = Path(__file__).resolve().parent.parent
TEMPLATE = (INFRA / "template.yaml").read_text()
EXAMPLE = (INFRA / "samconfig.example.toml").read_text()
QUEUE = "arn:aws:sqs:eu-west-1:123456789012:orders"
TOPIC = "arn:aws:sns:eu-west-1:123456789012:events.fifo"
BUS = "arn:aws:events:eu-west-1:123456789012:event-bus/shop"
CUSTOM_BUS = "arn:aws:events:eu-west-1:123456789012:event-busv2/shop/abcdefghij0123456789abcde"
SAM = r"""#!/bin/sh
printf '%s\0' "$@" >"$1.call"
for argument; do case $argument in /*) cp "$argument" "seen.${argument##*.}";; esac; done
test ! -e "$1.fails"
"""


def filled(destinations: object, extra: str = "") -> str:
    config = re.sub(r"'''.*'''", lambda _: f"'''{json.dumps(destinations, indent=1)}'''", EXAMPLE, flags=re.DOTALL)
    config = config.replace('AlarmTopicArn = "CHANGE-ME"', 'AlarmTopicArn = "none"')
    return config.replace('region = "CHANGE-ME"', 'region = "eu-west-1"').replace("CHANGE-ME", "given") + extra


def as_sam_reads(overrides: object) -> dict[str, str]:
    return CfnParameterOverridesType().convert(overrides, None, None)


class Deploy(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="outbox deploy "))).resolve()
        self.config = self.folder / "samconfig.toml"
        for name in ("deploy", "template.yaml", "cdk/template.json", "samconfig.example.toml"):
            shutil.copy(INFRA / name, self.folder)
        shutil.copytree(INFRA / "outbox_deploy", self.folder / "outbox_deploy")
        (self.folder / "sam").write_text(SAM)
        (self.folder / "sam").chmod(0o755)

    def test_the_first_run_creates_a_config_with_ten_parameters_to_fill_in(self) -> None:
        self.assert_refused("created")
        self.assertEqual(len(tomllib.loads(self.config.read_text())["default"]["deploy"]["parameters"]["parameter_overrides"]), 10)
        self.assert_refused(
            "region, SubnetIds, SecurityGroupIds, DatabaseHost, DatabaseName, DatabaseResourceId, RelayDatabaseUser, AdminDatabaseUser, "
            "Destinations, AlarmTopicArn"
        )

    def test_a_yaml_config_is_not_hidden_by_a_new_file(self) -> None:
        (self.folder / "samconfig.yaml").touch()
        self.assert_refused("only TOML")
        self.assertFalse(self.config.exists())

    def test_the_program_outbox_is_asked_about_the_settings(self) -> None:
        self.config.write_text(filled({"a": QUEUE}))
        (self.folder / "outbox").write_text("""#!/bin/sh\necho '{"problems": ["OUTBOX_DATABASE_SSLMODE: turns TLS off"], "missing": []}'""")
        (self.folder / "outbox").chmod(0o755)
        self.assert_refused("turns TLS off. Correct DatabaseSslMode")
        (self.folder / "outbox").unlink()
        self.assertIn("Not checked: whether the functions accept their settings", self.run_script().stdout)

    def test_batch_groups_is_passed_on(self) -> None:
        destinations = {"a": {"target": f"{QUEUE}.fifo", "batch_groups": True}}
        self.config.write_text(filled(destinations))
        self.assertEqual(json.loads(self.deployed()["Destinations"]), destinations)

    def test_max_age_is_passed_on_if_it_is_a_duration(self) -> None:
        destinations = {"a": {"target": QUEUE, "max_age": "1h 30m"}}
        self.config.write_text(filled({"a": {"target": QUEUE, "max_age": 600}}))
        self.assert_refused("max_age")
        self.config.write_text(filled(destinations))
        self.assertEqual(json.loads(self.deployed()["Destinations"]), destinations)

    def test_options_are_checked_as_the_relay_checks_them(self) -> None:
        accepted = []
        for case in json.loads((INFRA.parent / "tests/template/destination-options.json").read_bytes()):
            option, destination = case["option"], case["destination"]
            accepted += [destination | {option: value} for value in case["accepted"]]
            for value in [*case["refused"], 0, [[]]]:
                with self.subTest(value=value), self.assertRaisesRegex(Error, f"^destination 'a': {option} "):
                    grants({"Destinations": json.dumps({"a": destination | {option: value}})}, None)
        self.config.write_text(filled(dict(enumerate(accepted))))
        self.assertEqual(list(json.loads(self.deployed()["Destinations"]).values()), accepted)

    def test_generated_destinations_get_the_verdict_of_the_relay(self) -> None:
        targets, *cases = map(json.loads, (INFRA.parent / "tests/template/destination-verdicts.ndjson").read_bytes().splitlines())
        for case in cases:
            accepted = []
            for label, target in targets.items():
                destinations = json.dumps({case["name"]: {"target": target} | case["options"]})
                with contextlib.suppress(Error):
                    grants({"Destinations": destinations, "ClaimCheckLocation": "s3://bodies"}, None)
                    accepted.append(label)
            self.assertEqual(accepted, case["accepted"], case)

    def test_each_target_is_granted_once_and_the_json_survives(self) -> None:
        destinations = {"a": QUEUE, "b": f" {QUEUE} ", "c": {"target": TOPIC}, "é": {"target": BUS, "detail_type": 'it\'s "A=b" \\ \\'}}
        self.config.write_text(filled(destinations))
        parameters = self.deployed()
        self.assertEqual(json.loads(parameters["Destinations"]), destinations)
        self.assertEqual([parameters[name] for name in ("QueueArns", "TopicArns", "EventBusArns")], [QUEUE, TOPIC, BUS])

    def test_a_custom_event_bus_is_granted_by_its_whole_arn(self) -> None:
        for target in (CUSTOM_BUS.rpartition("/")[0], f"{CUSTOM_BUS.rpartition('/')[0]}/*"):
            self.config.write_text(filled({"a": target}))
            self.assert_refused("destination 'a'")
        self.config.write_text(filled({"a": BUS, "b": CUSTOM_BUS}))
        self.assertEqual(self.deployed()["EventBusArns"], f"{BUS},{CUSTOM_BUS}")

    def test_queue_urls_become_arns(self) -> None:
        hosts = {
            "sqs.eu-north-1.amazonaws.com": "aws:sqs:eu-north-1",
            "SQS.cn-north-1.amazonaws.com.cn:443": "aws-cn:sqs:cn-north-1",
            "sqs-fips.us-gov-west-1.amazonaws.com": "aws-us-gov:sqs:us-gov-west-1",
            "sqs.us-isob-east-1.sc2s.sgov.gov": "aws-iso-b:sqs:us-isob-east-1",
            "vpce-1-a.sqs.us-west-2.vpce.amazonaws.com": "aws:sqs:us-west-2",
            "ap-south-1.queue.amazonaws.com": "aws:sqs:ap-south-1",
            "queue.amazonaws.com": "aws:sqs:us-east-1",
            "localhost:4566/queue": "aws:sqs:eu-west-1",
        }
        self.config.write_text(filled({host: f"https://{host}/123456789012/q.fifo/" for host in hosts}))
        self.assertEqual(self.deployed()["QueueArns"].split(","), [f"arn:{place}:123456789012:q.fifo" for place in hosts.values()])

    def test_explicit_arns_stay_and_an_unused_list_is_cleared(self) -> None:
        self.config.write_text(filled({"a": QUEUE, "b": TOPIC}, f'QueueArns = ["{QUEUE}2"]\nTopicArns = "{TOPIC}*"'))
        expected = {"QueueArns": f"{QUEUE}2,{QUEUE}", "TopicArns": f"{TOPIC}*", "EventBusArns": ""}
        self.assertLessEqual(expected.items(), self.deployed().items())

    def test_sources_survive_as_a_query_as_json_and_as_tables(self) -> None:
        query = "-- Tenants\nSELECT slug AS name, \"Schema\" AS schema\nFROM tenant WHERE a='x, y' AND b !~ '\\d ${Schema} $1';\n"
        self.config.write_text(filled({"a": QUEUE}, f"Sources = {json.dumps(query)}"))
        self.assertEqual(self.deployed()["Sources"], query)
        entries = [{"name": "a", "schema": 'it\'s "A=b" \\ \\'}]
        for value in (json.dumps(json.dumps(entries)), f'[{{name = "a", schema = {json.dumps(entries[0]["schema"])}}}]'):
            self.config.write_text(filled({"a": QUEUE}, f"Sources = {value}"))
            self.assertEqual(json.loads(self.deployed()["Sources"]), entries)

    def test_the_name_of_a_source_becomes_a_wildcard(self) -> None:
        url = "https://sqs.eu-west-1.amazonaws.com/123456789012/orders-{source}.fifo"
        self.config.write_text(filled({"a": url, "b": f"{BUS}-{{source}}"}, 'Sources = "TABLE source"'))
        self.assertLessEqual({"QueueArns": f"{QUEUE}-*.fifo", "EventBusArns": f"{BUS}-*"}.items(), self.deployed().items())

    def test_mistakes_with_sources_are_reported_without_a_password(self) -> None:
        for extra, message in [
            ("", "{source}, which needs Sources"),
            ('Sources = [{name = "a", admin_user = "a", admin_password = "s3cret"}]', "Use admin_secret_arn"),
            ('Sources = "postgres://u:s3cret@db/shop"', "must be a JSON list"),
            ('Sources = "[s3cret]"', "not valid JSON"),
            ('Sources = [{schema = "a"}]', "needs a name"),
            (r"""Sources = "SELECT E'it\\'s' AS name" """, "into a view"),
            ('Sources = "TABLE source"\nLinger = "on"', "Use WakeUp"),
            ('Sources = "TABLE source"\nFanoutThreshold = 5000', "Use WakeUp"),
            ('Sources = "TABLE source"\nWakeUp = true\nSourceConcurrency = 50\nReservedConcurrency = 50', "above SourceConcurrency"),
        ]:
            self.config.write_text(filled({"a": f"{QUEUE}-{{source}}"}, extra))
            self.assert_refused(message)
            self.assertNotIn("s3cret", self.run_script().stderr)

    def test_a_source_that_the_functions_cannot_reach_gets_a_warning(self) -> None:
        self.config.write_text(filled({"a": QUEUE}, 'Sources = [{name = "a", port = 6432, relay_secret_arn = "given"}]'))
        warnings = self.run_script("--parameter-overrides", "SecurityGroupIds=", "VpcId=vpc-1").stderr
        self.assertRegex(warnings, "Set SecurityGroupIds.*\n.*Set SourceSecretPrefix")
        self.assertEqual(self.run_script("--parameter-overrides", "SourceSecretPrefix=tenants").stderr, "")

    def test_a_destinations_file_leaves_the_lists_alone(self) -> None:
        self.config.write_text(filled({}, 'DestinationsFile = "/opt/destinations.json"'))
        self.assertNotIn("QueueArns", self.deployed("--parameter-overrides", 'Destinations=""'))

    def test_a_claim_check_without_its_permission_gets_a_warning(self) -> None:
        self.config.write_text(filled({"orders": {"target": QUEUE, "claim_check": "s3://bodies"}}))
        self.assertIn("Set ClaimCheckLocation", self.run_script().stderr)
        self.assertEqual(self.run_script("--parameter-overrides", "ClaimCheckLocation=s3://bodies").stderr, "")

    def test_tags_other_commands_and_repeated_global_parameters_are_accepted(self) -> None:
        others = '[default.deploy.parameters.tags]\nTeam = "shop"\n[default.delete.parameters]\nno_prompts = true'
        repeated = '\n[default.global.parameters.parameter_overrides]\nDatabaseName = "given"'
        self.config.write_text(filled({"a": QUEUE}, others + repeated))
        self.assertEqual(self.deployed()["QueueArns"], QUEUE)

    def test_a_config_in_sams_own_formats_keeps_its_values(self) -> None:
        guided = rf'Destinations="{{\"orders\": \"{QUEUE}\"}}" QueueArns="{QUEUE}" VpcId="" Schedule="rate(1 minute)"'
        by_hand = [f"""Destinations='{{"orders": "{QUEUE}"}}'""", r"Schedule=rate(1\ hour)", "ParameterKey=PollMs,ParameterValue=50"]
        for overrides in (guided, by_hand):
            self.config.write_text(f"[prod.deploy.parameters]\nparameter_overrides = {json.dumps(overrides)}")
            self.assertLessEqual(as_sam_reads(overrides).items(), self.deployed("--config-env", "prod").items())

    def test_every_parameter_of_the_template_is_accepted(self) -> None:
        given = dict.fromkeys(json.loads((INFRA / "cdk/template.json").read_text())["Parameters"], "")
        given |= {"Architecture": "arm64", "AlarmTopicArn": "none"}
        self.config.write_text(filled({}))
        self.assertEqual(self.deployed("--parameter-overrides", *(f"{name}={value}" for name, value in given.items())), given)

    def test_files_saved_on_windows_work(self) -> None:
        config = filled({"a": QUEUE})
        for encoding in ("utf-8-sig", "utf-16"):
            self.config.write_text(config, encoding=encoding, newline="\r\n")
            (self.folder / "template.yaml").write_text(TEMPLATE, encoding=encoding, newline="\r\n")
            self.assertEqual(self.deployed()["QueueArns"], QUEUE)
            self.assertEqual((self.folder / "seen.toml").read_bytes(), config.encode())

    def test_mistakes_are_reported_before_the_build(self) -> None:
        for config, message in [
            (filled({"a": f"{QUEUE}*"}), "destination 'a'"),
            (filled({"a": f"{QUEUE},*"}), "destination 'a'"),
            (filled({"a": "https://queue.amazonaws.com/123456789012/*"}), "destination 'a'"),
            (filled({"a": {"fair": True}}), "destination 'a'"),
            (filled({"a": {"target": QUEUE, "fair": None}}), "fair must be true or false"),
            (filled({"a": {"target": QUEUE, "max_bytes": 2048.0}}), "max_bytes must be a whole number"),
            (filled({"a": {"target": QUEUE, "batch_groups": False}}), "batch_groups is refused, because the target is not FIFO"),
            (filled({"a": QUEUE, "b": TOPIC}).replace('"b"', '"a"'), "'a' twice"),
            (filled({"a": {"target": QUEUE, "max_atempts": 3}}), "not max_atempts. Did you mean max_bytes?"),
            (filled({"a": {"target": QUEUE, "fair": True, "ordered_groups": "false"}}), "without quotes"),
            (filled({"a": QUEUE}, 'Architecture = "amd64"'), "Architecture must be arm64 or x86_64, not 'amd64'"),
            (filled({"a": QUEUE}).replace("resolve_s3", "WakeUp"), "default.deploy.parameters.WakeUp would be ignored"),
            (filled({"a": QUEUE}).replace("stack_name", "Schema"), "default.global.parameters.Schema would be ignored"),
            (filled({"a": QUEUE}, "[default.deploy.parameter_overrides]\nWakeUp = true"), "deploy.parameter_overrides would be ignored"),
            (filled({"a": QUEUE}).replace("parameter_overrides", "parameter_override"), "parameter_override would be ignored"),
            (filled({"a": QUEUE}).replace("deploy.parameters.param", "deplyo.parameters.param"), "default.deplyo would be ignored"),
            (filled({"a": QUEUE}).replace("deploy.parameters.param", "parameters.param"), "default.parameters would be ignored"),
            (filled({"a": QUEUE}, "[parameter_overrides]\nWakeUp = true"), "parameter_overrides would be ignored"),
            (filled({"a": QUEUE}, "[default.global.parameters.parameter_overrides]\nWakeUp = true"), "overrides.WakeUp would be ignored"),
            ("[[default.deploy.parameters]]", "default.deploy.parameters must be a table"),
            (filled({"a": QUEUE}, "BackoffBaseMs = 600000"), "BackoffMaxMs to at least BackoffBaseMs (600000)"),
            (filled({"a": QUEUE}).replace('DatabaseHost = "given"', 'DatabaseHost = "db:5432"'), "DatabaseHost must be one host"),
            (filled({"a": QUEUE}).replace('AlarmTopicArn = "none"', 'AlarmTopicArn = ""'), "or to none"),
            (filled([QUEUE]), "at least one name"),
            (filled({"a": QUEUE}).replace('"a"', "a"), "not valid JSON"),
            (filled({"a": QUEUE}, "Wakeup = true"), "Did you mean WakeUp?"),
            (filled({"a": QUEUE}, "Linger = on"), "not valid TOML"),
            ('[default.deploy.parameters]\nparameter_overrides = "Schedule=rate(1 hour)"', "single quotes"),
            ("", "no [default.deploy.parameters]"),
        ]:
            self.config.write_text(config)
            self.assert_refused(message)

    def test_the_destination_keys_are_those_of_the_relay(self) -> None:
        source = (INFRA.parent / "shared/outbox/src/destinations/given.rs").read_text()
        fields = re.findall(r"^    (\w+):", source.partition("struct Given {")[2].partition("\n}")[0], re.MULTILINE)
        self.assertEqual(list(OPTIONS), fields)

    def test_the_advice_on_quotes_works_in_a_shell(self) -> None:
        self.config.write_text(filled({"a": QUEUE}))
        advice = self.run_script("--parameter-overrides", "Schedule=rate(5 minutes) PollMs=50").stderr.partition("as in ")[2]
        self.assertEqual(self.deployed("--parameter-overrides", *shlex.split(advice))["Schedule"], "rate(5 minutes)")

    def test_the_next_steps_always_include_migrating(self) -> None:
        self.config.write_text(filled({"a": QUEUE}, 'Schema = "billing"'))
        self.assertIn("OUTBOX_SCHEMA=billing outbox migrate", self.run_script().stdout)
        steps = self.run_script("--profile", "shop", "--parameter-overrides", "MigrationSecretArn=given").stdout
        self.assertIn("AWS_REGION=eu-west-1 AWS_PROFILE=shop outbox --via outbox-admin migrate", steps)
        self.assertIn("AWS_REGION=eu-west-1 AWS_PROFILE=shop outbox verify outbox", steps)

    def test_a_long_stack_name_needs_a_prefix(self) -> None:
        self.config.write_text(filled({"a": QUEUE}).replace('"outbox"', f'"{"x" * 58}"'))
        self.assert_refused("Set NamePrefix")
        self.deployed("--parameter-overrides", "NamePrefix=shop")
        self.deployed("--stack-name", "x" * 57)

    def test_a_checkout_builds_with_the_parameters_that_it_deploys(self) -> None:
        self.config.write_text(filled({"a": QUEUE}, 'Architecture = "x86_64"\nWakeUp = true'))
        parameters = self.deployed("--tags", "team=shop")
        self.assertLessEqual({"Architecture": "x86_64", "WakeUp": "true", "SubnetIds": "given,given"}.items(), parameters.items())
        self.assertEqual(self.parameters_of("build"), parameters)
        self.assertIn("--tags\0team=shop", (self.folder / "deploy.call").read_text())

    def test_settings_are_refused_from_the_first_byte_over_the_limit(self) -> None:
        def write(length: int) -> None:
            self.config.write_text(filled({"a": QUEUE}, f'Sources = "TABLE {"x" * length}"'))

        write(4000)
        self.assert_refused("Keep the sources in a table")
        excess = int(re.findall(r"would have ([\d,]+)", self.run_script().stderr)[0].replace(",", "")) - 4096
        write(4001 - excess)
        self.assert_refused("relay function would have 4,097")
        write(4000 - excess)
        self.assertIn("Sources", self.deployed())

    def test_a_deploy_that_migrates_leaves_only_verifying(self) -> None:
        self.config.write_text(filled({"a": QUEUE}, "MigrateInDeploy = true"))
        steps = self.run_script("--parameter-overrides", "MigrationSecretArn=given").stdout
        self.assertIn("outbox verify outbox", steps)
        self.assertNotIn("migrate", steps)

    def test_a_look_up_without_its_packages_says_how_to_get_them(self) -> None:
        self.assertIn("uv run --script", self.run_script("--database", "shop-db").stderr)

    def test_a_failed_build_is_not_deployed(self) -> None:
        self.config.write_text(filled({"a": QUEUE}))
        (self.folder / "build.fails").touch()
        self.assertEqual(self.run_script().returncode, 1)
        self.assertEqual([path.name for path in self.folder.glob("*.call")], ["build.call"])

    def test_a_release_deploys_the_zips_of_its_architecture_without_a_build(self) -> None:
        (self.folder / "template.yaml").write_text(re.sub(r"\.\./functions/(\w+)", r"\1-arm64.zip", TEMPLATE))
        zips = [self.folder / f"{name}-x86_64.zip" for name in ("relay", "purge", "admin")]
        for path in zips:
            path.touch()
        self.config.write_text(filled({"a": QUEUE}))
        self.assert_refused("relay-arm64.zip is missing")
        self.assertEqual(self.deployed("--parameter-overrides", "Architecture=x86_64")["Architecture"], "x86_64")
        self.assertEqual(re.findall('CodeUri: "(.*)"', (self.folder / "seen.yaml").read_text()), [str(path) for path in zips])
        self.assertFalse((self.folder / "build.call").exists())

    def run_script(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-S", str(self.folder / "deploy"), *arguments]
        return subprocess.run(command, env={"PATH": f"{self.folder}:/usr/bin:/bin"}, capture_output=True, text=True)

    def deployed(self, *arguments: str) -> dict[str, str]:
        result = self.run_script(*arguments)
        self.assertEqual(result.returncode, 0, result.stderr)
        return self.parameters_of("deploy")

    def parameters_of(self, command: str) -> dict[str, str]:
        arguments = (self.folder / f"{command}.call").read_text().split("\0")
        return as_sam_reads(arguments[arguments.index("--parameter-overrides") + 1 : -1])

    def assert_refused(self, message: str) -> None:
        result = self.run_script()
        self.assertEqual(result.returncode, 1)
        self.assertRegex(result.stderr, f"^deploy: .*{re.escape(message)}")
        self.assertEqual(list(self.folder.glob("*.call")), [])


if __name__ == "__main__":
    unittest.main()
