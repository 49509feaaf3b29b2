"""The package works outside the checkout, from its wheel and from a git URL, with only a driver beside it."""

import os
import shutil
import zipfile
from pathlib import Path

import pytest
from outbox_relay import Relay

from outbox_client import read_message

from .project import Project, output_of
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


def git_url(folder: Path) -> str:
    """Commits a copy of the working tree's files, so that changes are tested before their commit."""
    for name in ("sql", "clients/python"):
        shutil.copytree(CHECKOUT / name, folder / name, symlinks=True)
    for name in ("Cargo.toml", "LICENSE", ".gitignore"):
        shutil.copy(CHECKOUT / name, folder)
    git = ["git", "-C", str(folder), "-c", "user.name=Test", "-c", "user.email=test@example.com"]
    for command in (["init"], ["add", "."], ["commit", "--message=Copy"]):
        output_of(*git, *command, GIT_CONFIG_GLOBAL=os.devnull)
    return f"git+{folder.as_uri()}#subdirectory=clients/python"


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
