"""Compares the other tests' stand-ins with the real programs. It only reads the database of make up."""

import os
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from outbox_deploy.outbox import Failed, ask
from outbox_deploy.release import of_template, of_version_line
from outbox_deploy.settings import wrong_values
from test_deploy import INFRA, TEMPLATE
from test_deploy_clone import PACKAGE
from test_deploy_database import OUTBOX
from test_deploy_url import TRIAL

REAL = str(INFRA.parent / (os.environ.get("CARGO_TARGET_DIR") or "target") / "debug/outbox")
# Replaces only the tools that the packaging script installs and calls.
TOOLS = """
checkout=$CLONE state=$CLONE/.local here=$CLONE/tools/local
take_lock() { :; }; ensure_venv() { :; }; say() { :; }
rustc() { mkdir -p "$CLONE/lib/rustlib/x86_64-unknown-linux-gnu"; echo "$CLONE"; }
cargo() { for name in relay purge admin; do mkdir -p target/lambda/$name; cp source target/lambda/$name/bootstrap; done; }
"""


class StandIns(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        stand_in = self.folder / "outbox"
        stand_in.write_text(TRIAL + OUTBOX.replace("FOLDER", str(self.folder)))
        stand_in.chmod(0o755)
        self.programs = (REAL, str(stand_in))
        self.database = {"OUTBOX_DATABASE_URL": os.environ["DATABASE_URL"], "OUTBOX_SCHEMA": "never_created"}

    def test_the_version_line(self) -> None:
        for program in self.programs:
            line = subprocess.check_output([program, "--version"], text=True)
            self.assertRegex(line, r"^outbox \S+ \(.+\)\n$")
            self.assertEqual(of_version_line(line), of_template(TEMPLATE))

    def test_the_check_of_settings(self) -> None:
        for program in self.programs:
            self.assertEqual(ask(program, self.database, "settings", "--for-deploy")["problems"], [])
            [problem] = ask(program, self.database | {"OUTBOX_BATCH_SIZE": "wrong"}, "settings", "--for-deploy")["problems"]
            self.assertRegex(problem, "^OUTBOX_BATCH_SIZE: ")

    def test_a_missing_setting_is_ignored_and_a_wrong_one_is_reported(self) -> None:
        [problem] = wrong_values(REAL, {"OUTBOX_BATCH_SIZE": "is not set"})
        self.assertRegex(problem, "^OUTBOX_BATCH_SIZE: ")

    def test_the_trial_of_a_migration(self) -> None:
        for program in self.programs:
            self.assertEqual(ask(program, self.database, "migrate", "--check", "--for-deploy")["obstacles"], [])
            [obstacle] = ask(program, self.database, "migrate", "--check", "--for-deploy", "--producer=shpo")["obstacles"]
            self.assertRegex(obstacle, "^the login shpo does not exist")

    def test_the_doctors_finding_about_the_server(self) -> None:
        for program in self.programs:
            findings = ask(program, self.database, "doctor", "--as", "producer")["findings"]
            [finding] = [one for one in findings if one["subject"] == "database"]
            self.assertEqual(finding["severity"], "ok")
            self.assertRegex(finding["advice"], r"PostgreSQL \d+")

    def test_errors(self) -> None:
        with self.assertRaisesRegex(Failed, "older release"):
            ask(REAL, {}, "settings", "--of-a-later-release")
        done = subprocess.run([REAL, "migrate", "--check", "--output", "json"], env={}, cwd=self.folder, capture_output=True, text=True)
        self.assertEqual(done.stdout, "")
        self.assertRegex(done.stderr, "^outbox: ")

    def test_the_files_of_the_packaging_script(self) -> None:
        shutil.copytree(INFRA.parent / "tools/package", self.folder / "tools/package")
        for name, text in {"tools/local/common.sh": TOOLS, "tools/local/python.sh": "", "source": "code"}.items():
            (self.folder / name).parent.mkdir(exist_ok=True)
            (self.folder / name).write_text(text)
        (self.folder / ".local").mkdir()
        (self.folder / ".local/package").symlink_to(sys.prefix)

        def zips_of(*command: str) -> list[Path]:
            shutil.rmtree(self.folder / "target", ignore_errors=True)
            settings = {"PATH": os.environ["PATH"], "ARCH": "x86_64", "CLONE": str(self.folder)}
            subprocess.run(command, env=settings, cwd=self.folder, check=True)
            return sorted(self.folder.glob("target/**/*.zip"))

        self.assertEqual(zips_of("tools/package/package", "--zips-only"), zips_of("sh", "-c", PACKAGE))
