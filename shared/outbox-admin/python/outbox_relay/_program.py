"""Finds the program `outbox`."""

import os
import shutil
from contextlib import suppress
from importlib import metadata


class RelayError(Exception):
    """The program is missing or has failed. The message includes its output."""


def find_program() -> str:
    """Returns the path of the `outbox` that was installed with this package, or else of the one on the PATH."""
    installed = []
    with suppress(metadata.PackageNotFoundError):
        installed = [str(file.locate()) for file in metadata.files("outbox-relay") or [] if file.name == "outbox"]
    # `pip install --target` moves the program here, and doesn't record the move.
    moved = os.path.join(os.path.dirname(os.path.dirname(__file__)), "bin", "outbox")
    for candidate in [moved, *installed, "outbox"]:
        if path := shutil.which(candidate):
            return os.path.abspath(path)
    raise RelayError("cannot find the program outbox; install the outbox_relay wheel, or add the program to the PATH")
