"""The relay as a child process. It inherits no variable, so it never sees your AWS credentials or profiles."""

import json
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from ._program import RelayError, find_program

_AWS_HOST = re.compile(r"(^|\.)(amazonaws|amazonwebservices)\.|\.aws\.?$")


class Relay:
    """A relay for tests. A `with` block migrates the database and publishes in the background.

    To decide yourself when messages are sent, skip the block and call `migrate` and `drain`.

    Use a test database: every pending message is sent to the emulator and marked as dispatched.

    `destinations` is the object of OUTBOX_DESTINATIONS. `settings` holds other OUTBOX_ variables.
    `timeout_seconds` limits each command.
    """

    def __init__(
        self,
        *,
        database_url: str,
        endpoint_url: str,
        destinations: Mapping[str, object],
        region: str = "us-east-1",
        settings: Mapping[str, str | int] | None = None,
        timeout_seconds: float = 60,
    ) -> None:
        __tracebackhide__ = True  # pytest would print the arguments, and with them the password.
        if not database_url:
            raise ValueError("database_url must be a Postgres URL")
        endpoint = urlsplit(endpoint_url)
        if endpoint.scheme not in ("http", "https") or not endpoint.hostname or _AWS_HOST.search(endpoint.hostname):
            raise ValueError("endpoint_url must be an emulator's URL, such as http://localhost:4566")
        if others := [name for name in settings or {} if not name.startswith("OUTBOX_")]:
            raise ValueError(f"settings must start with OUTBOX_: {', '.join(others)}")
        self._environment = {
            "OUTBOX_LOG_FORMAT": "text",
            "OUTBOX_POLL_MS": "50",
            **{name: str(value) for name, value in (settings or {}).items()},
            "OUTBOX_DATABASE_URL": database_url,
            "OUTBOX_DESTINATIONS": json.dumps(dict(destinations)),
            "AWS_ENDPOINT_URL": endpoint_url,
            "AWS_REGION": region,
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        self._program = find_program()
        self._timeout = timeout_seconds
        self._running: ExitStack | None = None
        self._known_dead: set[int] = set()

    def __enter__(self) -> Relay:
        self.migrate()
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def migrate(self) -> None:
        """Creates or upgrades the outbox schema. From now on, `drain` ignores the messages that are already dead."""
        self.run("migrate")
        self._newly_dead()

    def reset(self) -> None:
        """Migrates, deletes all pending and dead messages, ends pauses and closes circuit breakers. Call it before `start`.

        Raises RelayError if another relay or an open transaction holds a message.
        """
        if self._running:
            raise RelayError("stop the relay before you reset it")
        self.migrate()
        status = self._status()
        reason = "--reason=reset for a test"
        for backlog in status["destinations"]:
            discard = ["discard", f"--destination={backlog['destination']}", "--yes", reason]
            if any(backlog[state] for state in ("due", "retrying", "scheduled", "claimed")):
                self.run(*discard, "--pending", "--tried")
            if backlog["dead"]:
                self.run(*discard)
        for name in {stopped["destination"] for stopped in status["pauses"] + status["breakers"]}:
            self.run("resume", reason, "--yes", "--", name)
        if status["destinations"] and (left := [backlog["destination"] for backlog in self._status()["destinations"]]):
            raise RelayError(f"messages remain for {', '.join(left)}; is another relay using this database?")

    def start(self) -> None:
        """Starts publishing in the background."""
        if self._running:
            raise RelayError("the relay is already running")
        # The wait below needs an info line.
        environment = dict(self._environment)
        if re.search("warn|error", environment.get("OUTBOX_LOG_LEVEL", ""), re.IGNORECASE):
            del environment["OUTBOX_LOG_LEVEL"]
        with ExitStack() as cleanup:
            # A pipe would fill up and block the relay.
            file = cleanup.enter_context(tempfile.NamedTemporaryFile(prefix="outbox-relay-"))
            log = Path(file.name)
            process = subprocess.Popen([self._program, "relay"], env=environment, stdin=subprocess.DEVNULL, stdout=file, stderr=file)
            cleanup.callback(self._terminate, process, log)
            # The pipe closes when this process and its forks have ended. A relay left behind would take later tests' messages.
            watcher = subprocess.Popen(["/bin/sh", "-c", f"read _; kill {process.pid}"], env={}, stdin=subprocess.PIPE)
            cleanup.enter_context(watcher)
            cleanup.callback(watcher.kill)
            deadline = time.monotonic() + self._timeout
            while not re.search(b"relay started|OUTBOX_ENABLED is false", log.read_bytes()):
                if process.poll() is not None or time.monotonic() > deadline:
                    raise RelayError("the relay did not start")
                time.sleep(0.01)
            self._running = cleanup.pop_all()

    def drain(self) -> None:
        """Returns when every committed message that is due has been sent.

        Raises RelayError if a message can't be sent, or has died since the last `migrate` or `drain`.
        """
        self.run("relay", "--until-drained")
        if dead := self._newly_dead():
            raise RelayError(f"dead messages: {dead}\n{self.run('list', '--status', 'dead')}")

    def stop(self) -> None:
        """Stops the background relay, if there is one. Raises RelayError if it has failed."""
        running, self._running = self._running, None
        if running:
            running.close()

    def run(self, *args: str) -> str:
        """Runs any `outbox` command with this relay's settings and returns its output. Raises RelayError unless it exits 0."""
        return self._run(*args, problems_ok=False)

    def _status(self) -> dict[str, Any]:
        return json.loads(self._run("status", "--output", "json", problems_ok=True))

    def _run(self, *args: str, problems_ok: bool) -> str:
        name = " ".join(["outbox", *args])
        try:
            done = subprocess.run(
                [self._program, *args], env=self._environment, stdin=subprocess.DEVNULL, capture_output=True, timeout=self._timeout
            )
        except subprocess.TimeoutExpired as error:
            raise RelayError(f"{name} took more than {self._timeout} s:\n{(error.stderr or b'').decode(errors='replace')}") from None
        if done.returncode != 0 and not (problems_ok and done.returncode == 1 and done.stdout):
            raise RelayError(f"{name} exited with {done.returncode}:\n{(done.stderr + done.stdout).decode()}")
        return done.stdout.decode()

    def _newly_dead(self) -> list[int]:
        page = json.loads(self.run("list", "--status", "dead", "--limit", "1000", "--output", "json"))
        known, self._known_dead = self._known_dead, {message["id"] for message in page["messages"]}
        return sorted(self._known_dead - known)

    def _terminate(self, process: subprocess.Popen[bytes], log: Path) -> None:
        process.terminate()
        try:
            process.wait(self._timeout)
        except subprocess.TimeoutExpired:
            process.kill()
        if process.wait() != 0:
            raise RelayError(f"outbox relay exited with {process.returncode}:\n{log.read_text('utf-8', 'replace')}") from None
