"""Which Python the scripts choose, and what they advise if none fits. Each Python here is a stand-in with another version number."""

import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

LOCAL = Path(__file__).resolve().parents[2] / "tools/local"

# The candidates in /usr/bin are this machine's own, so the test hides them.
ENSURE_VENV = """
source ./common.sh; source ./python.sh
command() { [[ $2 != /usr/bin/* ]] && builtin command "$@"; }
patiently() { mkdir "$5" && say "chose $4"; }
ensure_venv LocalStack "$HOME/venv" /dev/null
"""


class PythonTest(unittest.TestCase):
    def setUp(self) -> None:
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="with space ")))
        (self.home / "bin").mkdir()
        for program in ["bash", "basename", "cat", "cksum", "cut", "dirname", "mkdir"]:
            (self.home / "bin" / program).symlink_to(shutil.which(program) or program)

    def install(self, path: str, minor: int, has_ensurepip: bool = True) -> Path:
        python = self.home / path
        python.parent.mkdir(parents=True, exist_ok=True)
        python.write_text(
            f"#!{sys.executable}\n"
            "import sys, types, venv\n"
            f"sys.version_info = (3, {minor}, 0)\n"
            f"sys.modules['ensurepip'] = {'types' if has_ensurepip else None}\n"
            "if sys.argv[1] == '-c': exec(sys.argv[2])\n"
        )
        python.chmod(0o755)
        return python

    def ensure_venv(self) -> subprocess.CompletedProcess[str]:
        environment = {"HOME": str(self.home), "PATH": str(self.home / "bin")}
        command = ["bash", "-euo", "pipefail", "-c", ENSURE_VENV]
        return subprocess.run(command, cwd=LOCAL, env=environment, capture_output=True, text=True, check=False)

    def assert_chooses(self, python: Path) -> None:
        done = self.ensure_venv()
        self.assertIn(f"chose {python}\n", done.stdout, done.stderr)
        shutil.rmtree(self.home / "venv")

    def assert_advises(self, command: str) -> None:
        done = self.ensure_venv()
        self.assertEqual(done.returncode, 1)
        self.assertIn(command, done.stderr)

    def test_each_supported_version_is_enough(self) -> None:
        for minor in [14, 15]:
            self.assert_chooses(self.install("bin/python3", minor))

    def test_an_older_supported_version_is_preferred(self) -> None:
        self.install("bin/python3.15", 15)
        self.assert_chooses(self.install(".pyenv/versions/3.14.2/bin/python", 14))

    def test_the_python_that_the_advice_installs_is_found_outside_the_path(self) -> None:
        for minor in [13, 16]:
            self.install("bin/python3", minor)
            self.assert_advises("uv python install 3.14")
        self.assert_chooses(self.install(".local/share/uv/python/cpython-3.14.8-linux-x86_64-gnu/bin/python3", 14))

    def test_a_python_without_ensurepip_gets_the_name_of_its_package(self) -> None:
        self.install("bin/python3", 14, has_ensurepip=False)
        self.assert_advises("apt-get install python3.14-venv")
