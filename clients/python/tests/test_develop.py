"""Follows the page on local development in an empty folder, with the emulator that it installs."""

import os
import re
import shutil
import socket
import stat
from pathlib import Path
from zipfile import ZipFile, ZipInfo

from .project import Project
from .servers import CHECKOUT
from .test_guides import blocks, page

STOP_JOBS_AT_EXIT = """trap 'jobs=$(jobs -p); [[ -z $jobs ]] || kill $jobs' EXIT"""


def write_wheel(folder: Path) -> None:
    """Packs the debug build as maturin packs the release's, which takes half an hour to compile. make check-release installs that one."""
    program = shutil.which("outbox")
    assert program
    info = "outbox_relay-0.dist-info"
    script = ZipInfo("outbox_relay-0.data/scripts/outbox")
    script.external_attr = (stat.S_IFREG | 0o755) << 16
    folder.mkdir()
    with ZipFile(folder / "outbox_relay-0-py3-none-any.whl", "w") as wheel:
        wheel.writestr(script, Path(program).read_bytes())
        wheel.writestr(f"{info}/METADATA", "Metadata-Version: 2.1\nName: outbox-relay\nVersion: 0\n")
        wheel.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr(f"{info}/RECORD", "".join(f"{name},,\n" for name in [*wheel.namelist(), f"{info}/RECORD"]))


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def test_a_relay_from_the_wheel_sends_a_message_to_the_emulator(tmp_path: Path, empty_url: str) -> None:
    write_wheel(tmp_path / "outbox-release")
    (tmp_path / "shop").mkdir()
    project = Project(tmp_path / "shop")
    # Only what the page sets may lead to a program, a database or an emulator.
    path = [folder for folder in os.get_exec_path(project.environment) if not shutil.which("outbox", path=folder)]
    project.environment = {name: value for name, value in project.environment.items() if not name.startswith(("AWS_", "DATABASE_"))}
    project.environment |= {
        "PATH": os.pathsep.join(path),
        "PIP_CONSTRAINT": str(CHECKOUT / "infra/e2e/requirements.txt"),
        "PIP_COMPILE": "false",
    }

    text = page("start/develop.md").replace("4566", str(free_port())).replace("~/", f"{tmp_path}/")
    text = re.sub(r"postgres://\S+", lambda _: f"'{empty_url}'", text)
    commands = [STOP_JOBS_AT_EXIT]
    for _, code in blocks(text):
        if code.startswith("# outbox.env\n"):
            (project.folder / "outbox.env").write_text(code, "utf-8")
        else:
            commands.append(code)

    printed = project.run("\n".join([*commands, "wait"]))  # This returns only if the page's last command stops both programs.
    assert re.search(r"<Body>\{(&quot;|\")id(&quot;|\"): 42\}</Body>", printed), printed
