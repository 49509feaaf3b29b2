"""A folder with a release's files, and a terminal in it that knows only the emulator."""

import json
import os
import pty
import signal
import subprocess
import sys
import time
from collections.abc import Generator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path

from deployment import TEMPLATE
from emulator import REGION
from process import start, stop
from shop import Shop
from steps import Failure, eventually, expect
from wake_stack import Build


class Command:
    """A running command, whose input is a terminal."""

    def __init__(self, process: subprocess.Popen[bytes], keyboard: int, log: Path) -> None:
        self.process, self.keyboard, self.log = process, keyboard, log

    def wait_for(self, text: str) -> str:
        """Returns the output so far."""
        with suppress(Failure):
            eventually("deploy prints it", 300, lambda: self.process.poll() is not None or text in self.log.read_text())
        output = self.log.read_text()
        expect(text in output, f"deploy has not printed {text!r}:\n{output}")
        return output

    def answer(self, line: str) -> None:
        os.write(self.keyboard, f"{line}\n".encode())

    def finish(self, code: int) -> str:
        with suppress(subprocess.TimeoutExpired):
            self.process.wait(300)
        output = self.log.read_text()
        expect(self.process.returncode == code, f"deploy's exit code is {self.process.returncode} instead of {code}:\n{output}")
        return output


class ReleaseFolder:
    def __init__(self, shop: Shop, name: str, build: Build) -> None:
        self.shop, self.build = shop, build
        self.path: Path = shop.folder / name
        self.config = self.path / "samconfig.toml"
        self.home: Path = shop.folder / f"home-of-{name}"
        self.path.mkdir()
        (self.home / "bin").mkdir(parents=True)
        (self.home / "bin" / "outbox").symlink_to(build.migrator)

    def install_sam(self, program: str) -> None:
        (self.home / "bin" / "sam").symlink_to(program)
        # Otherwise it would look for a newer version on the internet.
        (self.home / ".aws-sam").mkdir()
        (self.home / ".aws-sam" / "metadata.json").write_text(json.dumps({"lastVersionCheck": time.time()}))

    def environment(self) -> dict[str, str]:
        return {
            "PATH": str(self.home / "bin"),
            "HOME": str(self.home),
            "LANG": "C.UTF-8",
            "PYTHONUNBUFFERED": "1",
            "AWS_ENDPOINT_URL": self.shop.emulator.endpoint,
            "AWS_ENDPOINT_URL_RDS": self.shop.rds.endpoint,
            "AWS_REGION": REGION,
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_EC2_METADATA_DISABLED": "true",
            "SAM_CLI_TELEMETRY": "0",
            "SAM_CLI_POLL_DELAY": "0.5",
        }

    def python(self, *args: str, **variables: str) -> AbstractContextManager[Command]:
        return self.run(sys.executable, *args, **variables)

    @contextmanager
    def run(self, *words: str, **variables: str) -> Generator[Command]:
        log = self.home / "output.log"
        log.write_text("")
        keyboard, terminal = pty.openpty()
        process = start(list(words), log, stdin=terminal, cwd=self.path, env=self.environment() | variables)
        try:
            yield Command(process, keyboard, log)
        finally:
            stop(process, signal.SIGTERM)
            os.close(keyboard)
            os.close(terminal)

    def outbox(self, *args: str) -> None:
        done = subprocess.run(["outbox", *args], env=self.environment(), capture_output=True, text=True, timeout=180)
        expect(done.returncode == 0, f"outbox {' '.join(args)} exited {done.returncode}: {done.stdout}{done.stderr}")


def current_release(shop: Shop, build: Build) -> ReleaseFolder:
    return assemble(ReleaseFolder(shop, "current", build), TEMPLATE.parents[1])


def earlier_release(shop: Shop, build: Build, source: Path) -> ReleaseFolder:
    return assemble(ReleaseFolder(shop, "earlier", build), source)


def assemble(folder: ReleaseFolder, source: Path) -> ReleaseFolder:
    """Lays the files out as `make release` does in that source tree."""
    zips = folder.build.zips["relay"].parent
    subprocess.run([source / "tools/release/assemble", folder.path, folder.build.architecture, zips], check=True)
    return folder
