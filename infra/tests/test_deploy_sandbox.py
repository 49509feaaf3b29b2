"""The deploy's plan for the sandbox of "Try it on AWS". tests/e2e/sandbox.py runs the whole page."""

import re
import shlex

from sandbox import RESOURCES, Sandbox
from test_deploy import INFRA
from test_deploy_database import Case

PAGE = (INFRA.parent / "examples/sandbox/README.md").read_text().replace("\\\n", "")


class Trial(Case):
    def deploys_the_trial(self, sandbox: Sandbox, more: str = "") -> str:
        [line] = re.findall(r"^uv run --script infra/deploy (.+)", PAGE, re.MULTILINE)
        line = line.replace('"$PARAMETERS"', f"{shlex.quote(sandbox.output('DeployParameters'))} {more}")
        return self.deploys(line.replace("trial.toml", shlex.quote(str(self.config))), typed="y\ny\n")

    def test_the_plan_finds_no_obstacle_and_has_the_pages_price(self) -> None:
        sandbox = Sandbox(self.aws)
        output = self.deploys_the_trial(sandbox)
        self.assertNotIn("Not checked", output)
        self.assertEqual(self.aws.values_of("outbox-trial")["DestinationKmsKeyArns"], sandbox.id_of("Key"))
        self.assertEqual(self.aws.values_of("outbox-trial")["PurgeMemorySize"], "128")

        [total] = map(float, re.findall(r"Price: about \$([\d.]+)", output))
        [endpoints] = map(float, re.findall(r"\$([\d.]+)  VPC endpoints", output))
        prices = re.findall(r"\$(\d+) (?:is )?for (?:four VPC endpoints|the relay)", PAGE)
        self.assertEqual(prices, [f"{endpoints:.0f}", f"{total - endpoints:.0f}"])

    def test_the_fallback_for_signing_in_gives_the_stack_passwords(self) -> None:
        [fallback] = re.findall(r"add `(\S+)` after", PAGE)
        self.deploys_the_trial(Sandbox(self.aws), fallback)
        values = self.aws.values_of("outbox-trial")
        self.assertEqual(values["DatabaseAuth"], "secret")
        self.assertTrue(values["RelaySecretArn"] and values["AdminSecretArn"], values)

    def test_the_page_leaves_the_region_to_the_profile(self) -> None:
        self.assertNotRegex("".join(re.findall(r"(?s)```sh\n(.*?)```", PAGE)), "REGION|--region")

    def test_the_database_admits_one_address_and_its_deletion_leaves_no_snapshot(self) -> None:
        [rule] = RESOURCES["DatabaseGroup"]["Properties"]["SecurityGroupIngress"]
        self.assertEqual(rule["CidrIp"], {"Fn::Sub": "${MyAddress}/32"})
        database = RESOURCES["Database"]
        self.assertEqual((database["DeletionPolicy"], database["Properties"]["BackupRetentionPeriod"]), ("Delete", 0))
        self.assertEqual({one.get("DeletionPolicy", "Delete") for one in RESOURCES.values()}, {"Delete"})
