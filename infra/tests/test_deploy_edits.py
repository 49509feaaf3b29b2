"""People and tools edit samconfig.toml and the stack, sometimes during a deploy."""

import re
import tomllib
from collections.abc import Callable
from unittest.mock import patch

from moto_account import HOST, Json, refusal
from samcli.commands.deploy.guided_config import GuidedConfig
from test_deploy_database import AGREED, SET
from test_deploy_team import AGAIN, ASKED, INVOICES, KEEP, Team


class Edits(Team):
    def setUp(self) -> None:
        super().setUp()
        self.deploys(f"{AGREED} --setup fast")

    def before_next(self, operation: str, action: Callable[[], object]) -> None:
        scripted, pending = self.aws.scripted, [action]

        def interrupted(called: str, request: Json) -> Json | None:
            if called == operation and pending:
                pending.pop()()
            return scripted(called, request)

        self.enterContext(patch.object(self.aws, "scripted", interrupted))

    def append(self, text: str) -> None:
        self.config.write_text(self.config.read_text() + text)

    def test_a_reformatted_or_merged_file_still_yields_and_keeps_its_comments_and_line_ends(self) -> None:
        head, title, values = self.config.read_text().partition(".parameter_overrides]\n")
        head = re.sub(r'(.*"MemorySize saved).*\n', r'\g<0>\1 0123abcd",\n', head)
        values = "".join(f"{line} # ours\n" for line in reversed(values.replace('"128"', "128").splitlines()))
        self.config.write_text(head + title + values, encoding="utf-8-sig", newline="\r\n")
        self.colleague(f"--keep-code --destination orders={INVOICES} {SET} MemorySize=1024")

        self.deploys(f"{KEEP} {SET} BatchSize=7")
        self.has(QueueArns=INVOICES, MemorySize="1024")
        self.assertIn(b'MemorySize = "1024" # ours\r\n', self.config.read_bytes())

    def test_a_file_that_sam_has_rewritten_still_yields(self) -> None:
        self.colleague(f"--keep-code --destination orders={INVOICES} {SET} MemorySize=1024")
        values = tomllib.loads(self.config.read_text())["default"]["deploy"]["parameters"]["parameter_overrides"]
        guided = GuidedConfig(str(self.folder / "template.yaml"), "parameters")
        with patch("samcli.commands.deploy.guided_config.get_cmd_names", return_value=["deploy"]), patch("click.echo"):
            with patch("click.get_current_context") as context:
                context.return_value.samconfig_dir = self.folder
                guided.save_config(values | {"BatchSize": "7"}, config_file=str(self.config), confirm_changeset=True)

        self.deploys(KEEP)
        self.has(QueueArns=INVOICES, MemorySize="1024", BatchSize="7")

    def test_a_url_in_place_of_the_host_is_not_shown(self) -> None:
        self.config.write_text(self.config.read_text().replace(HOST, f"postgres://shop:hunter2@{HOST}/shop"))
        output = self.run_command(AGAIN)[1]
        self.assertIn("DatabaseHost looks like a URL", output)
        self.assertNotIn("hunter2", output)

    def test_an_edit_during_the_deploy_is_kept(self) -> None:
        for size, edit, result in [(1, "PollMs = 70\n", "edits are not deployed"), (2, "[staging]\n", "Saved the parameters")]:
            self.before_next("UpdateStack", lambda edit=edit: self.append(edit))
            self.assertIn(result, self.deploys(f"{KEEP} {SET} BatchSize={size}"))
            self.assertIn(edit, self.config.read_text())

    def test_a_colleagues_change_during_the_question_or_the_upload_stops_the_deploy(self) -> None:
        with patch("outbox_deploy.from_database.agrees", lambda _: self.colleague(f"--keep-code {SET} MemorySize=512") or True):
            self.fails(f"{ASKED} --keep-code {SET} BatchSize=7", "someone has changed the stack", typed="")
        self.has(MemorySize="512")

        self.before_next("PutObject", lambda: self.colleague(f"--keep-code {SET} MemorySize=1024"))
        self.fails(f"{AGAIN} {SET} BatchSize=7", "someone has changed the stack")
        self.has(MemorySize="1024")

    def test_a_value_that_cloudformation_skips_goes_out_with_the_next_update(self) -> None:
        with patch.object(self.aws, "deploy", side_effect=refusal("UpdateStack", "ValidationError", "No updates are to be performed.")):
            self.assertIn("skipped the update", self.deploys(f"{KEEP} {SET} MaxHelpers=2"))
        self.deploys(f"{KEEP} {SET} FanoutThreshold=5000")
        self.has(MaxHelpers="2")
