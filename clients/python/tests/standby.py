"""Servers of a test's own, such as a primary and a real standby. They listen only on sockets in a temporary folder."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Generator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from . import servers

_USER = "nobody" if os.geteuid() == 0 else None  # Postgres refuses to run as root.


@dataclass
class Pair:
    primary_url: str
    standby_url: str


@contextmanager
def primary_and_standby(sql: str) -> Generator[Pair]:
    """Both have what `sql` creates. The standby applies later commits only after an hour, so a read there never sees them."""
    with _new_cluster() as primary, ExitStack() as running:
        standby = primary.with_name("standby")
        with _server(primary) as url:
            servers.execute(url, sql)
        _run("cp", "-Rp", primary, standby)
        _run("touch", standby / "standby.signal")
        follow = f"primary_conninfo = 'host={primary} user=postgres'\nrecovery_min_apply_delay = 1h"
        yield Pair(running.enter_context(_server(primary)), running.enter_context(_server(standby, follow)))


@dataclass
class OwnServer:
    url: str
    folder: Path

    @contextmanager
    def crashed(self) -> Generator[None]:
        _run(_program("pg_ctl"), "stop", "--mode=immediate", "--pgdata", self.folder)
        try:
            yield
        finally:
            _start(self.folder)


@contextmanager
def own_server() -> Generator[OwnServer]:
    with _new_cluster() as folder, _server(folder) as url:
        yield OwnServer(url, folder)


@contextmanager
def _new_cluster() -> Generator[Path]:
    with tempfile.TemporaryDirectory() as parent:
        if _USER:
            shutil.chown(parent, _USER)
        folder = Path(parent, "primary")
        _run(_program("initdb"), "--no-sync", "--auth=trust", "--username=postgres", "--encoding=UTF8", "--locale=C", folder)
        yield folder


def _start(folder: Path) -> None:
    _run(_program("pg_ctl"), "start", "--pgdata", folder, "--log", folder / "log")


@contextmanager
def _server(folder: Path, settings: str = "") -> Generator[str]:
    (folder / "postgresql.auto.conf").write_text(f"listen_addresses = ''\nunix_socket_directories = '{folder}'\nfsync = off\n{settings}\n")
    _start(folder)
    try:
        yield f"postgresql://postgres@/postgres?host={folder}"
    finally:
        _run(_program("pg_ctl"), "stop", "--pgdata", folder)


def _program(name: str) -> Path:
    return Path(os.environ["POSTGRES_BIN"], name)


def _run(*command: str | Path) -> None:
    subprocess.run(command, check=True, user=_USER, cwd="/", stdout=subprocess.DEVNULL)
