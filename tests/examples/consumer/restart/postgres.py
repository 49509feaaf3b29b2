"""A Postgres server that a test may restart."""

import os
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

USER = "nobody" if os.geteuid() == 0 else None  # Postgres refuses root.


class Postgres:
    def __init__(self, folder: str) -> None:
        self._folder = folder
        with socket.create_server(("127.0.0.1", 0)) as free:
            self._port: int = free.getsockname()[1]
        self._run("initdb", "--username=postgres", "--auth=trust", "--encoding=UTF8", "--no-locale", "--no-sync")

    def url(self, login: str = "postgres") -> str:
        return f"postgres://{login}@127.0.0.1:{self._port}/postgres?sslmode=disable"

    def start(self) -> None:
        self._run("pg_ctl", "start", "--log", f"{self._folder}/log", "--options", f"-h 127.0.0.1 -p {self._port} -k '' -c fsync=off")

    def stop(self) -> None:
        if Path(self._folder, "postmaster.pid").exists():
            self._run("pg_ctl", "stop", "--mode=fast")

    def _run(self, program: str, *arguments: str) -> None:
        command = [f"{os.environ['POSTGRES_BIN']}/{program}", *arguments, "--pgdata", self._folder]
        subprocess.run(command, user=USER, cwd="/", stdout=subprocess.DEVNULL, check=True)


@contextmanager
def running_postgres() -> Generator[Postgres]:
    with tempfile.TemporaryDirectory(prefix="outbox-postgres.") as folder:
        if USER:
            shutil.chown(folder, USER)
        server = Postgres(folder)
        try:
            server.start()
            yield server
        finally:
            server.stop()
