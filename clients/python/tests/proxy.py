"""Proxies between the tests and Postgres: one counts round trips, and one is a bad network."""

import select
import socket
import threading
import time
from collections.abc import Generator
from contextlib import contextmanager, suppress
from random import Random
from urllib.parse import urlsplit

from . import servers


@contextmanager
def counting_proxy(url: str) -> Generator[tuple[str, list[str]]]:
    """Passes one connection on. The list gets an entry each time the other side starts to speak."""
    server, turns = urlsplit(url), ["server"]

    def forward() -> None:
        with listener.accept()[0] as client, socket.create_connection((server.hostname, server.port or 5432)) as database:
            while True:
                source = select.select([client, database], [], [])[0][0]
                if not (data := source.recv(65536)):
                    return
                speaker, target = ("client", database) if source is client else ("server", client)
                if turns[-1] != speaker:
                    turns.append(speaker)
                target.sendall(data)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=forward, daemon=True).start()
        yield servers.with_port(url, listener.getsockname()[1]), turns


class FaultyProxy:
    """While `random` is set, it delays some packets, and drops some connections before or after a statement has arrived."""

    # After this statement, a COMMIT reaches Postgres, but the connection drops before the answer. A ROLLBACK cancels that.
    LOSES_ANSWER_TO_COMMIT = "SELECT 'lose the answer'"

    def __init__(self, url: str, delay_seconds: float) -> None:
        self.random: Random | None = None
        self.n_lost_answers = 0
        self._server, self._delay_seconds = urlsplit(url), delay_seconds
        self._clients: list[socket.socket] = []
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.url = servers.with_port(url, self._listener.getsockname()[1])
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        for it in (self._listener, *self._clients):
            with suppress(OSError):  # It is closed already.
                it.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self._forward, args=[self._listener.accept()[0]], daemon=True).start()

    def _forward(self, client: socket.socket) -> None:
        self._clients.append(client)
        has_logged_in = loses_answer = False
        with suppress(OSError), client, socket.create_connection((self._server.hostname, self._server.port or 5432)) as database:
            for side in (client, database):
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := (source := select.select([client, database], [], [])[0][0]).recv(65536):
                has_logged_in = has_logged_in or b"BEGIN" in data  # The pools wait long after a failed login.
                if source is database:
                    loses_answer = (loses_answer or b"lose the answer" in data) and b"ROLLBACK" not in data
                    if loses_answer and b"COMMIT" in data:
                        self.n_lost_answers += 1
                        return
                chance = self.random.random() if self.random and has_logged_in else 1
                if chance < 0.005:
                    return
                if chance < (0.1 if b"BEGIN" in data else 0.02):
                    time.sleep(self._delay_seconds)
                (database if source is client else client).sendall(data)
