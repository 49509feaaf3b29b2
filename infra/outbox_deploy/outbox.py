"""Finds the program outbox, and asks it. The functions have the same code, so its answers hold for them."""

import json
import os
import platform
import shutil
import subprocess
import tarfile
from pathlib import Path

from .common import HERE, Error, Json, read_text
from .release import of_template

MAX_SECONDS = 120


class Failed(Exception):
    """Its text is the program's own message."""


def find(folder: Path) -> str | None:
    """Prefers the release's own program, because an installed one may be older. It is unpacked into the folder."""
    system = platform.system().lower().replace("darwin", "macos")
    # A release that was unpacked over another has the programs of both.
    version = of_template(read_text(HERE / "template.yaml")).version
    path = HERE / f"outbox-{version}-{system}-{platform.machine().replace('aarch64', 'arm64')}.tar.gz"
    if not path.exists():
        return shutil.which("outbox")
    try:
        with tarfile.open(path) as archive:
            if member := archive.extractfile("outbox"):
                (folder / "outbox").write_bytes(member.read())
    except (tarfile.TarError, KeyError, EOFError):
        raise Error(f"{path} is damaged. Download it again") from None
    (folder / "outbox").chmod(0o700)
    return str(folder / "outbox")


def ask(program: str, settings: dict[str, str], *words: str) -> Json:
    """A report counts whatever the exit code is, because a report of problems exits with 1."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("OUTBOX_", "PG", "AWS_"))} | settings
    command = [program, *words, "--output", "json"]
    try:
        done = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=MAX_SECONDS)
        return json.loads(done.stdout)
    except subprocess.TimeoutExpired:
        raise Failed(f"there was no answer within {MAX_SECONDS} seconds") from None
    except json.JSONDecodeError:
        if "unexpected argument" in done.stderr:
            raise Failed(f"{program} is from an older release than this command") from None
        raise Failed(done.stderr.strip().removeprefix("outbox: ") or f"outbox ended with {done.returncode}") from None
    except OSError as error:
        raise Failed(f"{program} can't be run: {error.strerror}") from None
