"""`deploy --database` in a clone. Rust's tools and the packaging script are scripted, and record their calls."""

import os
import subprocess
import sys
from pathlib import Path
from unittest.mock import patch

from botocore.exceptions import NoCredentialsError
from moto_account import NOW
from outbox_deploy import clone
from test_deploy import INFRA, TEMPLATE
from test_deploy_database import AGREED, FOUR, SET, VERSION, Case

PACKAGE = """
echo "package $ARCH $*" >>builds
/bin/mkdir -p target/deploy
for name in relay purge admin; do /bin/cat source >"target/deploy/$name-$ARCH.zip" || exit 1; done
"""


class Clone(Case):
    def setUp(self) -> None:
        super().setUp()
        self.enterContext(patch.object(clone, "ROOT", self.folder))
        self.enterContext(patch.dict(os.environ, CARGO_TARGET_DIR=""))
        (self.folder / "template.yaml").write_text(TEMPLATE)
        (self.folder / "Cargo.toml").write_text('[workspace.package]\nrust-version = "1.100"')
        (self.folder / "source").write_text("first")
        (self.folder / "builds").touch()
        for target in clone.TARGETS.values():
            (self.folder / "lib/rustlib" / target).mkdir(parents=True)
        program = self.outbox.read_text()
        self.built = self.script("target/debug/outbox", program)
        self.script("compiled", program)
        self.script("outbox", program.replace(VERSION, "0.5.0"))
        self.script("cargo", 'echo "cargo $*" >>builds; /bin/cp compiled target/debug/outbox')
        self.script("tools/package/package", PACKAGE)
        self.script("cc", "")
        self.install_rust("1.100.0")

    def script(self, name: str, body: str) -> Path:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"#!/bin/sh\ncd '{self.folder}'\n{body}\n")
        path.chmod(0o755)
        return path

    def install_rust(self, version: str) -> None:
        self.script("rustc", f'[ "$1" = --version ] && echo rustc {version} || pwd')

    def remove_arm64(self) -> None:
        (self.folder / "lib/rustlib" / clone.TARGETS["arm64"]).rmdir()

    def builds(self) -> list[str]:
        return (self.folder / "builds").read_text().splitlines()

    def test_it_plans_with_the_built_outbox_and_compiles_after_consent(self) -> None:
        self.stops(FOUR, "Build the functions", "Price: about", "Deploy?", typed="\ny\nn\n")
        self.assertEqual(self.builds(), [])
        self.deploys()
        self.stops(FOUR, "Build the functions", typed="n\n")
        self.assertEqual(self.builds(), ["package arm64 --zips-only"])

    def test_without_an_outbox_of_this_version_it_builds_a_debug_one_once(self) -> None:
        self.built.unlink()
        for _ in range(2):
            self.stops(FOUR, "Price: about")
        [build] = self.builds()
        self.assertIn("--bin outbox", build)
        self.assertNotIn("--release", build)

    def test_a_failed_build_changes_nothing(self) -> None:
        self.script("tools/package/package", "exit 1")
        self.stops(AGREED, "could not be built")

    def test_a_script_needs_consent_only_for_other_code(self) -> None:
        self.deploys()
        self.changes_nothing()
        (self.folder / "source").write_text("second")
        self.stops(FOUR, "Update the stack", "pass --yes")

    def test_a_deploy_during_the_build_is_not_overwritten(self) -> None:
        def build(_: str) -> Path:
            self.aws.stacks["outbox"]["LastUpdatedTime"] = NOW.replace(year=NOW.year + 1)
            return self.folder

        self.deploys()
        with patch.object(clone, "build_functions", build):
            self.stops(f"{AGREED} --setup fast", "someone has changed the stack outbox")

    def test_the_cure_for_a_missing_target_works(self) -> None:
        self.remove_arm64()
        cure = f"{SET} Architecture=x86_64"
        self.stops(AGREED, "Price: about", cure)
        self.deploys(f"{AGREED} {cure}")
        self.assertEqual(self.builds(), ["package x86_64 --zips-only"])

    def test_everything_that_is_missing_is_named_beside_any_other_obstacle(self) -> None:
        self.remove_arm64()
        self.install_rust("1.99.0")
        (self.folder / "cc").unlink()
        tools = ("rustup update", "rustup target add aarch64", "A C compiler")
        self.stops("--database shop-db", "no destination", *tools)
        with patch("outbox_deploy.from_database.Aws", side_effect=NoCredentialsError):
            self.stops(AGREED, "no AWS credentials", *tools)
        self.built.unlink()
        self.stops(AGREED, *tools)
        self.assertEqual(self.builds(), [])

    def test_a_plain_python_names_the_tools_too(self) -> None:
        command = [sys.executable, "-S", INFRA / "deploy", "--database", "shop-db"]
        done = subprocess.run(command, env={"PATH": str(self.folder / "lib")}, capture_output=True, text=True)
        self.assertRegex(done.stdout + done.stderr, "(?s)rustup.rs.*target add.*C compiler.*boto3.*Install uv.*uv run --script")
        self.assertEqual(done.returncode, 1)
