"""Follows the manual's own commands, from a release's archive to a passing verify. `tests/e2e/run guide` prints their output."""

import sys
from pathlib import Path

from deploy_checks import check_verified, confirm_address
from deployment import FUNCTIONS
from e2e import report, temporary_folder
from emulator import Emulator
from release_page import Machine, commands, release_page
from shop import new_shop
from shown_output import check_shown
from steps import expect, step
from wake_stack import Build

FIRST_RUN = commands("tools/release/README.md", "Deploy a release")


def main(zips: str, architecture: str, outbox: str, *options: str) -> None:
    build = Build({name: Path(zips, f"{name}-{architecture}.zip") for name in FUNCTIONS}, architecture, outbox)
    with (
        temporary_folder() as folder,
        Emulator(folder).running() as emulator,
        new_shop(emulator, "orders") as shop,
        release_page(folder / "page") as page,
    ):
        page.publish(build)
        in_a_clone = commands("docs/deploying/deploy.md", "First run").replace("infra/", "outbox-release/")
        expect(FIRST_RUN.endswith(in_a_clone), "the deploy guide and the installation page show different first runs.")
        machine = Machine(shop, build, page)
        deployed = first_deploy(machine, FIRST_RUN)
        step("With only curl, tar and uv, the guide's commands download a release, deploy it and verify it")

        with machine.shell(f"{commands('tools/release/README.md', 'The CLI')}\n./outbox verify outbox") as command:
            verified = command.finish(0)
        expect("\n0 problems" in verified, f"outbox verify has found problems:\n{verified}")
        step("The release's own CLI verifies the stack")
        if "--show" in options:
            print(deployed, verified, sep="\n")

        check_shown("deploying/deploy.md", deployed)
        check_shown("deploying/verify.md", verified)
        step("The manual shows the plan and the report as they are printed")


def first_deploy(machine: Machine, script: str, *parameters: str) -> str:
    """Returns the output. Only the test needs DatabaseCaFile, because Amazon hasn't signed its database's certificate."""
    shop = machine.shop
    with machine.shell(" ".join([script, "--parameter-overrides", f"DatabaseCaFile={shop.database.ca_file}", *parameters])) as command:
        for question in ("to your network? [y/N]", "Deploy? [y/N]"):
            command.wait_for(question)
            command.answer("y")
        confirm_address(shop, command, "outbox")
        check_verified(command)
        return command.finish(0)


if __name__ == "__main__":
    sys.exit(report(lambda: main(*sys.argv[1:])))
