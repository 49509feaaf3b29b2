"""A PgBouncer with TLS in front of a Postgres. Like a provider's pooler, it looks up each login in the database."""

import os
import signal
import socket
from collections.abc import Generator
from contextlib import contextmanager

from postgres import NAME, Postgres
from process import as_server, free_port, start, stop
from steps import eventually, expect, tail

# The same database, in transaction mode.
IN_TRANSACTIONS = "transactions"
SETTINGS = """
[databases]
{name} = host=127.0.0.1 port={server_port} auth_user=postgres
{in_transactions} = host=127.0.0.1 port={server_port} auth_user=postgres dbname={name} pool_mode=transaction
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir =
pool_mode = session
auth_type = scram-sha-256
auth_file = {folder}/users
client_tls_sslmode = require
client_tls_cert_file = {folder}/server.pem
client_tls_key_file = {folder}/server.key
server_tls_sslmode = require
"""


@contextmanager
def session_pooler(database: Postgres) -> Generator[int]:
    """Yields its port."""
    expect("PGBOUNCER" in os.environ, "PgBouncer is not installed. make up says how to get it.")
    folder, port, log = database.folder, free_port(), database.log.with_name("pgbouncer.log")
    (folder / "users").write_text(f'"postgres" "{database.password}"\n')
    settings = SETTINGS.format(name=NAME, in_transactions=IN_TRANSACTIONS, server_port=database.port, port=port, folder=folder)
    (folder / "pgbouncer.ini").write_text(settings)
    process = start([os.environ["PGBOUNCER"], folder / "pgbouncer.ini"], log, cwd="/", **as_server())

    def answers() -> bool:
        expect(process.poll() is None, f"PgBouncer has ended.\n{tail(log)}")
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    try:
        eventually("PgBouncer answers", 30, answers)
        yield port
    finally:
        stop(process, signal.SIGTERM)
