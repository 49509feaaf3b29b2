"""The release scripts' verdict on versions and tags, in a copy of the files that name the version."""

import shutil
import subprocess
import tarfile
import tempfile
import unittest
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[2]
NAMING_IT = [
    "Cargo.toml",
    "clients/python/pyproject.toml",
    "clients/typescript/package.json",
    "infra/template.yaml",
    "infra/cdk/template.json",
]
TODAY = subprocess.check_output([CHECKOUT / "tools/release/version"], text=True).strip()


class VersionTest(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(CHECKOUT / "tools/release", self.folder / "tools/release")

    def set_version(self, version: str, date: str = "2030-01-01") -> None:
        for name in NAMING_IT:
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text((CHECKOUT / name).read_text().replace(TODAY, version))
        (self.folder / "CHANGELOG.md").write_text(f"## {version} - {date}\n")

    def run_script(self, name: str, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.folder / "tools/release" / name, *words], cwd=self.folder, capture_output=True, text=True)

    def assert_refused(self, tag: str, reason: str) -> None:
        done = self.run_script("version", tag)
        self.assertEqual((done.returncode, done.stdout), (1, ""))
        self.assertIn(reason, done.stderr)

    def test_a_release_and_a_candidate_get_an_archive_under_both_names(self) -> None:
        files = self.folder / "files"
        files.mkdir()
        (files / "relay-arm64.zip").touch()
        (files / "deploy").touch(0o755)
        for version in ("1.0.0", "1.0.0-rc.1"):
            self.set_version(version)
            self.assertEqual(self.run_script("version", f"v{version}").stdout, f"{version}\n")
            self.assertEqual(self.run_script("page", "files", version).stderr, "")

            page = self.folder / version
            sums = {name: digest for digest, name in map(str.split, (page / "SHA256SUMS").read_text().splitlines())}
            self.assertEqual(sums["outbox-release.tar.gz"], sums[f"outbox-release-{version}.tar.gz"])
            with tarfile.open(page / "outbox-release.tar.gz") as archive:
                self.assertTrue(archive.getmember("outbox-release/deploy").mode & 0o100)

    def test_a_wrong_tag_is_refused_with_the_reason(self) -> None:
        self.set_version("1.0.0")
        for tag in ("v1.0", "1.0.0", "v1.0.0rc1", "v1.0.0-rc1", "v01.0.0", "v1.0.0+build", ""):
            self.assert_refused(tag, "Write it like v1.0.0 or v1.0.0-rc.1")
        for tag in ("v1.0.1", "v1.0.0-rc.1"):
            self.assert_refused(tag, "Cargo.toml has the version 1.0.0")

    def test_a_file_with_another_version_is_named(self) -> None:
        for name in [*NAMING_IT[1:], "CHANGELOG.md"]:
            self.set_version("1.0.0")
            (self.folder / name).write_text((self.folder / name).read_text().replace("1.0.0", "1.0.0-rc.1"))
            self.assert_refused("v1.0.0", name)

    def test_an_unreleased_version_builds_but_gets_no_tag(self) -> None:
        self.set_version("1.0.0", "unreleased")
        self.assertEqual(self.run_script("version").stdout, "1.0.0\n")
        self.assert_refused("v1.0.0", "still calls 1.0.0 unreleased")
