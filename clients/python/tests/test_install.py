"""The package works outside the checkout, from its wheel and from a git URL, with only a driver beside it."""

import os
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest
from outbox_relay import Relay

from outbox_client import read_message

from .project import Project, git_url, output_of
from .queues import Queue
from .servers import CHECKOUT

PRODUCER = """
import os, psycopg2, outbox_client

assert os.environ["VIRTUAL_ENV"] in outbox_client.__file__
outbox, connection = outbox_client.Outbox(), psycopg2.connect(os.environ["DATABASE_URL"])
with outbox.transaction(connection):
    connection.cursor().execute(outbox_client.install_sql())
    outbox.enqueue(connection, "orders", "order.placed.v1", {"id": 42})
"""


@pytest.mark.parametrize("source", ["wheel", "git"])
def test_an_installed_package_delivers_a_message(source: str, wheel: Path, tmp_path: Path, empty_url: str, queue: Queue) -> None:
    project = Project(tmp_path)
    project.environment["DATABASE_URL"] = empty_url
    project.run(f"pip install psycopg2-binary '{wheel if source == 'wheel' else git_url(tmp_path / 'repository')}'")
    project.python(PRODUCER)
    Relay(database_url=empty_url, endpoint_url=os.environ["AWS_ENDPOINT_URL"], destinations={"orders": queue.url}).drain()
    assert [read_message(record).json() for record in queue.take()] == [{"id": 42}]


def test_the_wheel_is_typed_pure_python_with_the_programs_version(wheel: Path) -> None:
    version = output_of("outbox", "--version").split()[1]
    assert wheel.name == f"outbox_relay_client-{version}-py3-none-any.whl"
    with zipfile.ZipFile(wheel) as archive:
        assert "outbox_client/py.typed" in archive.namelist()


def contents(wheel: Path) -> dict[str, bytes]:
    with zipfile.ZipFile(wheel) as archive:
        return {name: archive.read(name) for name in archive.namelist()}


@pytest.mark.parametrize(
    "command",
    [
        ["uv", "build", "--python", sys.executable, "--no-build-isolation", "--out-dir"],
        [sys.executable, "-m", "build", "--no-isolation", "--outdir"],
    ],
    ids=["uv", "build"],
)
def test_the_usual_tools_build_the_same_wheel_from_the_source_archive(command: list[str], wheel: Path, tmp_path: Path) -> None:
    output_of(*command, str(tmp_path), str(CHECKOUT / "clients/python"))
    assert len(list(tmp_path.glob("*.tar.gz"))) == 1
    built = contents(tmp_path / wheel.name)
    assert built["outbox_client/schema/install.sql"] == (CHECKOUT / "sql/schema.sql").read_bytes()
    assert built == contents(wheel)


def test_a_copy_of_the_folder_builds_or_names_the_broken_links(wheel: Path, tmp_path: Path) -> None:
    def build(*, symlinks: bool) -> subprocess.CompletedProcess[str]:
        copy = shutil.copytree(CHECKOUT / "clients/python", tmp_path / str(symlinks), symlinks=symlinks)
        return subprocess.run(["hatchling", "build", "--target=wheel", f"--directory={tmp_path}"], cwd=copy, capture_output=True, text=True)

    assert "cp -RL" in build(symlinks=True).stderr
    assert build(symlinks=False).returncode == 0
    assert contents(tmp_path / wheel.name) == contents(wheel)
