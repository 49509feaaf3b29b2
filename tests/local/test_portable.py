"""The scripts that users run must suit macOS. These tests check on Linux what they can."""

import fcntl
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[2]
LOCAL = CHECKOUT / "tools/local"
SCRIPTS = [
    *LOCAL.glob("*.sh"),
    *(LOCAL / name for name in ["up", "down", "demo", "cargo-lambda", "cargo-nextest", "postgres-bin"]),
    *(CHECKOUT / "tools" / name for name in ["package/package", "release/try"]),
    *(CHECKOUT / "clients" / name for name in ["python/build", "typescript/build", "typescript/install-into"]),
]
NEWER_BASH = r"mapfile|readarray|coproc|(declare|local) -[Agn]|EPOCH|BASHPID|wait -n|\[\[ -v|%\(.*\)T|&>>|\|&|;&|\$\{\w+(,|\^|@\w|\[-)"
GNU_TOOLS = r"(?<![\w-])(flock|setsid|nproc|timeout|tac|sed -i|stat -c|date -d|realpath -\w|grep -\w*P)\b"
GNU_OPTIONS = r"\b(cp|cut|date|env|ln|mkdir|mv|realpath|rm|sed|stat|tr|wc) --\w"


class PortableTest(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="with space ")))

    def shell(self, script: str, *arguments: str) -> subprocess.Popen[str]:
        command = ["bash", "-euo", "pipefail", "-c", f"source ./common.sh; source ./process.sh; {script}", "test", *arguments]
        pipe = subprocess.PIPE
        return self.enterContext(subprocess.Popen(command, cwd=LOCAL, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True))

    def test_no_script_uses_a_feature_that_macos_is_known_to_lack(self) -> None:
        for script in SCRIPTS:
            for line in script.read_text().splitlines():
                with self.subTest(script=script.name):
                    self.assertNotRegex(re.sub(r"(^| )#.*", "", line), f"{NEWER_BASH}|{GNU_TOOLS}|{GNU_OPTIONS}")

    def test_both_ways_find_a_process_by_its_program_and_a_whole_argument(self) -> None:
        data = f"{self.folder}/data"
        server = self.enterContext(subprocess.Popen([sys.executable, "-c", "import sys; sys.stdin.read()", data], stdin=subprocess.PIPE))
        python = Path(sys.executable).name
        for way in ["find_in_proc", "find_with_ps"]:
            for program, argument, found in [(python, data, f"{server.pid}\n"), (python, data[:-1], ""), ("postgres", data, "")]:
                search = self.shell(f'{way} "$@"', program, argument)
                self.assertEqual((search.communicate()[0], search.returncode), (found, 0), way)

    def test_a_script_waits_for_the_lock_and_holds_it_even_if_its_file_was_removed(self) -> None:
        path = self.folder / "lock"
        with path.open("w") as first:
            fcntl.flock(first, fcntl.LOCK_EX)
            output = self.shell("state=$1 logs=$1; take_lock; echo taken; cat", str(self.folder)).stdout
            assert output
            self.assertIn("waiting", output.readline())
            path.unlink()
        self.assertEqual(output.readline(), "taken\n")
        with path.open() as later, self.assertRaises(BlockingIOError):
            fcntl.flock(later, fcntl.LOCK_EX | fcntl.LOCK_NB)
