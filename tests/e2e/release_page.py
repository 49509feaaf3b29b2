"""A release page on the loopback, and a machine that has only what the deploy guide asks for."""

import os
import platform
import re
import shutil
import subprocess
import sys
import textwrap
import threading
from collections.abc import Generator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from deployment import TEMPLATE
from release_folder import Command, ReleaseFolder
from shop import Shop
from wake_stack import Build

CHECKOUT = TEMPLATE.parents[1]
TOOLS = ["bash", "curl", "gzip", "mkdir", "tar"]
PLATFORM = f"linux-{platform.machine().replace('aarch64', 'arm64')}"
EXAMPLE_QUEUE = "arn:aws:sqs:eu-west-1:123456789012:orders"
# What uv needs to reach this machine's package index.
FOR_UV = re.compile(r"UV_.*|SSL_CERT_.*|HTTPS_PROXY", re.IGNORECASE)


def commands(page: str, heading: str) -> str:
    """The first indented block under that heading of the manual."""
    section = (CHECKOUT / page).read_text().split(f"# {heading}\n")[1]
    return textwrap.dedent(re.findall(r"(?:^    .*\n)+", section, re.MULTILINE)[0]).strip()


class QuietHandler(SimpleHTTPRequestHandler):
    def log_message(self, format: str, *args: object) -> None:
        pass


class ReleasePage:
    """Has GitHub's paths."""

    def __init__(self, folder: Path, url: str) -> None:
        self.folder, self.url = folder, url

    def publish(self, build: Build) -> None:
        """Lays the checkout's release out with the scripts of the release workflow."""
        files, scripts = self.folder / "files", CHECKOUT / "tools/release"
        subprocess.run([scripts / "assemble", files, build.architecture, build.zips["relay"].parent], check=True)
        subprocess.run([scripts / "archive", files, PLATFORM, self.stripped(build)], check=True)
        (self.folder / "releases/latest").mkdir(parents=True)
        subprocess.run([scripts / "page", files, self.folder / "releases/latest/download"], check=True)

    def publish_earlier(self, release: ReleaseFolder, version: str) -> None:
        """Its scripts need its own clone, so this packs what they would."""
        program = release.path / f"outbox-{version}-{PLATFORM}.tar.gz"
        subprocess.run(["tar", "-czf", program, "-C", self.folder, self.stripped(release.build).name], check=True)
        archive = self.folder / f"releases/download/v{version}/outbox-release-{version}.tar.gz"
        archive.parent.mkdir(parents=True)
        subprocess.run(["tar", "-czf", archive, "-C", release.path, "--transform", r"s/^\./outbox-release/", "."], check=True)

    def stripped(self, build: Build) -> Path:
        """A debug build would take long to compress."""
        subprocess.run(["strip", "-o", self.folder / "outbox", build.migrator], check=True)
        return self.folder / "outbox"


@contextmanager
def release_page(folder: Path) -> Generator[ReleasePage]:
    folder.mkdir()
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(QuietHandler, directory=str(folder))) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield ReleasePage(folder, f"http://127.0.0.1:{server.server_port}")
        finally:
            server.shutdown()


class Machine(ReleaseFolder):
    """An empty folder. Its PATH has uv and TOOLS, so no Rust, make, git or outbox."""

    def __init__(self, shop: Shop, build: Build, page: ReleasePage) -> None:
        super().__init__(shop, "machine", build)
        self.page = page
        (self.home / "bin/outbox").unlink()
        (self.home / "bin/uv").symlink_to(CHECKOUT / ".local/uv/bin/uv")
        for tool in TOOLS:
            (self.home / "bin" / tool).symlink_to(shutil.which(tool) or tool)

    def shell(self, script: str) -> AbstractContextManager[Command]:
        """Fills in the manual's placeholders."""
        script = script.replace("URL", self.page.url).replace(EXAMPLE_QUEUE, self.shop.queue_arn).replace("linux-x86_64", PLATFORM)
        variables = {name: value for name, value in os.environ.items() if FOR_UV.fullmatch(name)}
        variables |= {"UV_PYTHON": str(Path(sys.executable).resolve()), "UV_CACHE_DIR": str(CHECKOUT / ".local/uv-cache")}
        return self.run(str(self.home / "bin/bash"), "-euo", "pipefail", "-c", script, **variables, NO_PROXY="127.0.0.1")
