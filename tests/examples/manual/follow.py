"""Follows pages of the manual as a reader would. Each gets its own folder, database, login and AWS account in the emulator."""

import difflib
import os
import random
import shlex
import socket
import subprocess
import sys
import tempfile
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlsplit

from page import Step, is_followed, is_same, steps

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
SERVER = os.environ["DATABASE_URL"]
ENDPOINT = os.environ["AWS_ENDPOINT_URL"]


class Reader:
    """Has the real name for each that the pages use."""

    def __init__(self) -> None:
        account = str(random.randrange(10**11, 10**12))
        self.database, self.login = f"shop_{account}", f"app_{account}"
        self.real = {"shop_db": self.database, "shop_app": self.login, "111122223333": account, ":9464": f":{free_port()}"}
        self.logins_of_pages = {f"shop_{name}": f"{name}_{account}" for name in ("owner", "relay_login", "admin_login")}
        self.real |= {"first_order": self.database, **self.logins_of_pages}
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("OUTBOX_", "AWS_"))}
        self.environment = inherited | {
            "DATABASE_URL": urlsplit(SERVER)._replace(path=f"/{self.database}").geturl(),
            "CHECKOUT": str(ROOT),
            "AWS_ENDPOINT_URL": ENDPOINT,
            "AWS_ACCESS_KEY_ID": account,  # LocalStack takes it as the account.
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_REGION": "eu-west-1",
            "AWS_DEFAULT_REGION": "eu-west-1",
            "AWS_EC2_METADATA_DISABLED": "true",
            "PGTZ": "UTC",
        }

    def run(self, all_steps: list[Step]) -> list[str]:
        """Returns what each step has printed."""
        script = "\n".join([(HERE / "given.sh").read_text("utf-8"), *(as_shell(step, n) for n, step in enumerate(all_steps))])
        for shown, real in self.real.items():
            script = script.replace(shown, real)
        with self.own_database(), tempfile.TemporaryDirectory() as folder:
            command = ["bash", "-euo", "pipefail", "-c", script]
            done = subprocess.run(command, cwd=folder, env=self.environment, stdin=subprocess.DEVNULL, timeout=600)
            files = (Path(folder, f"{n}.printed") for n in range(len(all_steps)))
            printed = [self.as_shown(file.read_text("utf-8")) for file in files if file.exists()]
        if done.returncode != 0:
            raise RuntimeError(f"this failed:\n{all_steps[len(printed) - 1].code}{''.join(printed[-1:])}")
        return printed

    def as_shown(self, output: str) -> str:
        for shown, real in self.real.items():
            output = output.replace(real, shown)
        return "".join(f"{line.rstrip()}\n" for line in output.strip("\n").splitlines())

    @contextmanager
    def own_database(self) -> Generator[None]:
        on_server(f"CREATE DATABASE {self.database}", f"CREATE ROLE {self.login} LOGIN PASSWORD 'secret'")
        try:
            yield
        finally:
            logins = ", ".join([self.login, *self.logins_of_pages.values()])
            on_server(f"DROP DATABASE {self.database} WITH (FORCE)", "SET client_min_messages = warning", f"DROP ROLE IF EXISTS {logins}")


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def on_server(*statements: str) -> None:
    subprocess.run(["psql", "-Xq", "-v", "ON_ERROR_STOP=1", SERVER, *(f"--command={it}" for it in statements)], check=True)


def as_shell(step: Step, n: int) -> str:
    """A step may fail only if the page shows its output."""
    code = step.code if step.language == "sh" else f"printf %s {shlex.quote(step.code)} | sql\n"
    return f"{{ {code}}} >{n}.printed 2>&1" + ("" if step.output is None else " || true")


def problems_of(page: Path) -> Iterator[str]:
    text = page.read_text("utf-8")
    all_steps = steps(text)
    try:
        results = list(zip(all_steps, Reader().run(all_steps), strict=True))
    except RuntimeError as error:
        yield str(error)
        return
    for step, printed in reversed(results):  # From the end, so that an update doesn't move the other outputs.
        if step.output is None or is_same(step.output, printed):
            continue
        if os.environ.get("UPDATE"):
            start, end = step.output_span
            text = text[:start] + printed + text[end:]
            page.write_text(text, "utf-8")
        else:
            yield step.code + "".join(difflib.unified_diff(step.output.splitlines(True), printed.splitlines(True), "page", "printed"))


def main() -> None:
    candidates = [Path(name).resolve() for name in sys.argv[1:]] or [ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md"))]
    pages = [page for page in candidates if is_followed(page.read_text("utf-8"))]
    if not pages:
        sys.exit("No page has a comment <!-- Given: NAME -->.")
    problems = [f"{page.relative_to(ROOT)}: {problem}" for page in pages for problem in problems_of(page)]
    if problems:
        sys.exit("\n".join([*problems, "If the new output is right, run: make check-examples ONLY=manual UPDATE=1"]))
    print(f"The examples of {len(pages)} pages print what the pages show.")


if __name__ == "__main__":
    main()
