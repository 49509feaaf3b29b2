"""Worker processes on one queue, and a network that can go silent under them."""

import ctypes
import os
import socket
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

from tests.inbox.workers import wait_until
from tests.servers import with_port

HERE = Path(__file__).parent
COMMANDS = {
    "python": [sys.executable, str(HERE / "worker.py")],
    "asyncio": [sys.executable, str(HERE / "worker.py"), "asyncio"],
    "typescript": ["node", str(HERE.parent / "typescript/test/dist/support/worker.js")],
}


class Fleet:
    """As a platform does, it gives each new process the settings of that moment."""

    def __init__(self, kind: str, log: Path, **settings: str) -> None:
        self.settings, self._kind, self._log = settings, kind, log
        self.workers: list[subprocess.Popen[bytes]] = []
        self.restart_pause = 0.0
        self._ended_at: dict[int, float] = {}

    def start(self, n_workers: int = 1) -> subprocess.Popen[bytes]:
        self.workers += [self._new_process() for _ in range(n_workers)]
        return self.workers[-1]

    def wait_until(self, is_so: Callable[[], object], seconds: float = 90) -> None:
        wait_until(is_so, seconds, self.log)

    def run_until(self, is_so: Callable[[], object], seconds: float = 150) -> None:
        """Restarts the workers that exit meanwhile."""

        def check() -> object:
            now = time.monotonic()
            for place, worker in enumerate(self.workers):
                if worker.poll() is not None and now >= self._ended_at.setdefault(worker.pid, now) + self.restart_pause:
                    self.workers[place] = self._new_process()
            return is_so()

        self.wait_until(check, seconds)

    def run_for(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        self.run_until(lambda: time.monotonic() > end)

    def log(self) -> str:
        return self._log.read_text("utf-8")

    def close(self) -> None:
        for worker in self.workers:
            with worker:
                worker.kill()

    def _new_process(self) -> subprocess.Popen[bytes]:
        with self._log.open("ab") as log:
            return subprocess.Popen(COMMANDS[self._kind], env=os.environ | self.settings, stdout=log, stderr=log)


class Forwarder:
    """Passes connections on to Postgres."""

    def __init__(self, url: str) -> None:
        self._server, self._listener = urlsplit(url), socket.create_server(("127.0.0.1", 0))
        self._pairs: list[tuple[socket.socket, socket.socket]] = []
        self.url = with_port(url, self._listener.getsockname()[1])
        threading.Thread(target=self._accept, daemon=True).start()

    def fail_over(self) -> None:
        """Its open connections drop every packet, so not even an acknowledgement goes back. New ones work."""
        so_attach_filter, drop_all = 26, ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))
        for to_worker, to_server in list(self._pairs):
            to_worker.setsockopt(socket.SOL_SOCKET, so_attach_filter, struct.pack("HP", 1, ctypes.addressof(drop_all)))
            with suppress(OSError):
                to_server.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        for it in (self._listener, *(end for pair in self._pairs for end in pair)):
            it.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                pair = self._listener.accept()[0], socket.create_connection((self._server.hostname, self._server.port))
                self._pairs.append(pair)
                for ends in (pair, pair[::-1]):
                    threading.Thread(target=self._copy, args=ends, daemon=True).start()

    @staticmethod
    def _copy(source: socket.socket, target: socket.socket) -> None:
        with suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)
