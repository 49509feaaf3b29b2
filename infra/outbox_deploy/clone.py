"""What a clone must build, and the tools for that. A release folder needs none of it."""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from importlib.util import find_spec
from pathlib import Path

from .common import HERE, Error, read_text
from .release import Release, of_version_line

ROOT = HERE.parent
TARGETS = {"arm64": "aarch64-unknown-linux-gnu", "x86_64": "x86_64-unknown-linux-gnu"}
RUSTUP = "Install Rust with rustup (https://rustup.rs)"


def missing_tools(architecture: str) -> list[str]:
    """Each with its cure. The build installs cargo-lambda and zig by itself."""
    missing = missing_of_rust(architecture) if architecture in TARGETS else []
    if not shutil.which("cc"):
        cure = "Run: xcode-select --install" if sys.platform == "darwin" else "On Debian or Ubuntu, run: sudo apt-get install gcc libc6-dev"
        missing.append(f"A C compiler.\n{cure}")
    if not find_spec("ensurepip"):
        package = f"python3.{sys.version_info.minor}-venv"
        missing.append(f"Python's venv module, to install cargo-lambda.\nOn Debian or Ubuntu, run: sudo apt-get install {package}")
    return missing


def missing_of_rust(architecture: str) -> list[str]:
    add_target = f"rustup target add {TARGETS[architecture]}"
    run = "Run:" if shutil.which("rustup") else f"{RUSTUP}, then run:"
    if not (shutil.which("cargo") and (sysroot := output_of("rustc", "--print", "sysroot"))):
        return [f"Rust.\n{run} rustup default stable && {add_target}"]
    missing, oldest = [], manifest("rust-version")
    found = re.match(r"rustc ([\d.]+)", output_of("rustc", "--version"))
    if found and numbers(found[1]) < numbers(oldest):
        missing.append(f"Rust {oldest} or newer, instead of {found[1]}.\n{run} rustup update stable && rustup override set stable")
    installed = [name for name, target in TARGETS.items() if Path(sysroot, "lib/rustlib", target).is_dir()]
    if architecture not in installed:
        other = "".join(f"\nOr add: --parameter-overrides Architecture={name}" for name in installed)
        missing.append(f"Rust's target for {architecture}.\n{run} {add_target}{other}")
    return missing


def built_outbox(release: Release) -> str | None:
    """The newest build of that release. Another release would misjudge the settings."""
    places = [built("debug/outbox"), built("release/outbox"), shutil.which("outbox")]
    return max((str(path) for path in places if is_outbox_of(release, path)), key=os.path.getmtime, default=None)


def is_outbox_of(release: Release, program: str | Path | None) -> bool:
    return bool(program and release.numbers and of_version_line(output_of(program, "--version")) == release)


def build_outbox() -> str:
    print("Building the program outbox, which checks the plan. This debug build takes a few minutes, once.", flush=True)
    command = ["cargo", "build", "--locked", "--package", "outbox-admin", "--bin", "outbox", "--target-dir", built("")]
    if subprocess.call(command, cwd=ROOT):
        raise build_failure("the program outbox")
    return str(built("debug/outbox"))


def build_functions(architecture: str) -> Path:
    """Returns the folder of the zips."""
    sys.stdout.flush()
    # uv may have brought the only Python on this machine.
    path = os.pathsep.join([*os.get_exec_path(), str(Path(sys.executable).parent)])
    settings = {"ARCH": architecture, "VENV_PYTHON": sys.executable, "PATH": path, "CARGO_TARGET_DIR": str(built(""))}
    if subprocess.call([ROOT / "tools/package/package", "--zips-only"], env=os.environ | settings):
        raise build_failure("the functions")
    return built("deploy")


def build_failure(subject: str) -> Error:
    return Error(f"nothing was changed, because {subject} could not be built")


def built(name: str) -> Path:
    return ROOT / (os.environ.get("CARGO_TARGET_DIR") or "target") / name


def manifest(key: str) -> str:
    return tomllib.loads(read_text(ROOT / "Cargo.toml"))["workspace"]["package"][key]


def numbers(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]


def output_of(program: str | Path, *words: str) -> str:
    """Empty if the program is missing or fails."""
    try:
        return subprocess.check_output([program, *words], cwd=ROOT, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL, text=True).strip()
    except (OSError, subprocess.CalledProcessError):
        return ""
