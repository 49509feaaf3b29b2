"""The manual's upgrade, rollback and pipeline. tests/e2e/second_day.py runs the first two with real functions."""

import json
import re
from unittest.mock import patch

from outbox_deploy.release import of_template, of_version_line
from outbox_deploy.template import expanded
from test_deploy import INFRA
from test_deploy_database import AGREED, SET, VERSION
from test_deploy_team import AGAIN, ASKED, INVOICES, KEEP, Team

DOCS = INFRA.parent / "docs"
CHOSEN = f"--setup fast {SET} PurgeMemorySize=128 ArchiveLocation=s3://archive RetentionHours=48 Concurrency=16 PurgeAlarmHours=12"


class Releases(Team):
    def test_an_upgrade_and_a_rollback_keep_every_value_and_a_moved_destination(self) -> None:
        self.deploys_with_the_last_release(f"{AGREED} {CHOSEN}")
        self.deploys_with_the_last_release(f"{AGAIN} --destination orders={INVOICES}", "colleague.toml")
        chosen, version = self.parameters(), self.version_of_the_stack()

        output = self.deploys(ASKED, typed="y\n")
        self.assertIn(f"Upgrade the stack outbox from release {version} to release {VERSION}", output)
        self.assertIn("PurgeMemorySize=1769", output)
        self.has(**chosen)

        self.config.unlink()
        self.deploys_with_the_last_release(AGAIN)
        self.assertEqual((self.version_of_the_stack(), self.parameters()), (version, chosen))

    def test_a_new_stack_rolls_back_with_all_its_values(self) -> None:
        self.deploys(f"{AGREED} {SET} ArchiveLocation=off")
        before = self.parameters()
        self.config.unlink()
        self.deploys_with_the_last_release(AGAIN)
        self.assertEqual(self.parameters(), before)

    def test_the_last_release_changes_a_parameter_of_a_new_stack(self) -> None:
        self.deploys()
        before = self.parameters()
        # It has no program of this release to verify with.
        with patch.object(self, "deploys", lambda line: self.assertTrue(*self.run_command(line))):
            self.deploys_with_the_last_release(f"{KEEP} {SET} BatchSize=7")
        self.assertEqual(self.parameters(), before | {"BatchSize": "7"})

    def test_a_candidate_comes_before_its_release(self) -> None:
        versions = ["0.9.0", "0.10.0-rc.1", "0.10.0", "1.0.0-rc.2", "1.0.0-rc.10", "1.0.0"]
        releases = [of_template(f"Code: release {version}, schema 24") for version in versions]
        self.assertEqual([release.version for release in sorted(reversed(releases))], versions)
        self.assertEqual([of_version_line(f"outbox {version} (0123abc)") for version in versions], releases)

    def test_a_destination_that_moves_to_a_larger_queue_gets_a_note(self) -> None:
        self.aws.set_queue("orders", MaximumMessageSize="262144")
        self.aws.set_queue("invoices", MaximumMessageSize="1048576")
        self.deploys()
        self.assertIn("keeps its max_bytes of 262,144", self.deploys(f"{KEEP} --destination orders={INVOICES}"))
        self.assertNotIn("max_bytes", self.deploys(AGAIN))


class Pipeline(Team):
    def test_the_manuals_job_upgrades_two_environments_and_keeps_the_runbooks_changes(self) -> None:
        page = (DOCS / "deploying/pipeline.md").read_text()
        job = re.findall(r"^uv run --script infra/deploy (.+)", page, re.MULTILINE)
        self.aws.add_instance("staging-db", "db-STAGING")
        for line in job:
            self.deploys(f"{AGREED} {line}")
            self.deploys(f"{line} --keep-code --destination orders={INVOICES} {SET} Concurrency=2")
        before = {name: self.aws.values_of(name) for name in ("outbox-staging", "outbox")}

        (self.folder / "relay-arm64.zip").write_text("newer")
        self.config.write_text(re.findall(r"(?s)```toml\n(.*?)```", page)[0])
        for line in job:
            self.assertIn("Updating the stack", self.deploys(line))
        self.assertEqual(self.aws.values_of("outbox-staging"), before["outbox-staging"])
        self.assertEqual(self.aws.values_of("outbox"), before["outbox"] | {"RetentionHours": "72"})
        self.has(QueueArns=INVOICES, Concurrency="2")

    def test_the_policy_for_cloudformations_role_has_each_service_of_both_stacks(self) -> None:
        self.deploys(f"{AGREED} {SET} DatabaseAuth=secret")
        resources = [*expanded()["Resources"].values(), *json.loads(self.aws.templates["outbox-setup"])["Resources"].values()]
        needed = {one["Type"].split("::")[1].lower() for one in resources if one["Type"].startswith("AWS::")}
        [statement] = json.loads(re.findall(r"(?s)```json\n(.*?)```", (INFRA / "deploy-script.md").read_text())[0])["Statement"]
        self.assertLessEqual(needed, {action.partition(":")[0] for action in statement["Action"]})
