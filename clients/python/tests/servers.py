"""Scratch databases, logins and a PgBouncer, on the server of DATABASE_URL."""

import os
import secrets
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlsplit

import psycopg

CHECKOUT = Path(__file__).resolve().parents[3]
SERVER_URL = os.environ["DATABASE_URL"]


def execute(url: str, sql: str) -> None:
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute(sql.encode())


def scratch_name() -> str:
    return f"python_{secrets.token_hex(6)}"


def with_port(url: str, port: int) -> str:
    parts = urlsplit(url)
    return parts._replace(netloc=f"{parts.username}:{parts.password}@127.0.0.1:{port}").geturl()


@contextmanager
def empty_database() -> Generator[str]:
    name = scratch_name()
    execute(SERVER_URL, f"CREATE DATABASE {name}")
    try:
        execute(SERVER_URL, f"ALTER DATABASE {name} SET synchronous_commit = off")
        yield urlsplit(SERVER_URL)._replace(path=f"/{name}").geturl()
    finally:
        execute(SERVER_URL, f"DROP DATABASE {name} WITH (FORCE)")


@contextmanager
def login(url: str, *roles: str, is_admitted: bool = True) -> Generator[str]:
    name, password, parts = scratch_name(), secrets.token_hex(16), urlsplit(url)
    execute(SERVER_URL, f"CREATE ROLE {name} LOGIN PASSWORD '{password}'")
    try:
        for role in roles:
            execute(SERVER_URL, f"GRANT {role} TO {name}")
        if roles and is_admitted:
            execute(url, f"GRANT USAGE ON SCHEMA outbox TO {name}")
        yield parts._replace(netloc=f"{name}:{password}@{parts.netloc.rpartition('@')[2]}").geturl()
    finally:
        execute(url, f"DROP OWNED BY {name}")
        execute(SERVER_URL, f"DROP ROLE {name}")


@contextmanager
def pgbouncer(url: str) -> Generator[str]:
    """Pools transactions, and resets the session after each, so that anything kept in a session fails."""
    program = os.environ.get("PGBOUNCER") or shutil.which("pgbouncer")
    assert program, "install PgBouncer, or set PGBOUNCER to its path"
    server = urlsplit(url)
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "users").write_text(f'"{server.username}" "{server.password}"\n')
        Path(folder, "pgbouncer.ini").write_text(
            f"[databases]\n* = host={server.hostname} port={server.port or 5432}\n"
            f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n"
            f"auth_type = scram-sha-256\nauth_file = {folder}/users\n"
            "pool_mode = transaction\nserver_reset_query = DISCARD ALL\nserver_reset_query_always = 1\n"
        )
        user = "nobody" if os.geteuid() == 0 else None  # It refuses to run as root.
        if user:
            shutil.chown(folder, user)
        with subprocess.Popen([program, "--quiet", f"{folder}/pgbouncer.ini"], user=user) as process:
            try:
                _wait_for(port, process)
                yield with_port(url, port)
            finally:
                process.kill()


def _wait_for(port: int, process: subprocess.Popen[bytes]) -> None:
    deadline = time.monotonic() + 30
    while True:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return
        assert process.poll() is None and time.monotonic() < deadline, "PgBouncer did not start"
        time.sleep(0.02)
