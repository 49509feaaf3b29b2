"""The manual's upgrade and rollback, on a stack that the last release's own command has made."""

import re
from pathlib import Path

from deploy_checks import HOURLY, check_delivery, check_verified, parameters
from deployment import Stack
from emulator import Emulator
from guide import FIRST_RUN, first_deploy
from release_folder import earlier_release
from release_page import Machine, commands, release_page
from shop import INSTANCE, new_shop
from steps import expect, step
from wake_stack import Build

CHOSEN = ["MemorySize=512", "PurgeMemorySize=128", "RetentionHours=48", "Linger=off", *(f'"{value}"' for value in HOURLY)]


def check_second_day(emulator: Emulator, old: Build, new: Build, source: Path) -> None:
    version = re.findall(r"release (\S+), schema", (source / "infra/template.yaml").read_text())[0]
    with new_shop(emulator, "team") as shop, release_page(shop.folder / "page") as page:
        page.publish_earlier(earlier_release(shop, old, source), version)
        page.publish(new)
        machine = Machine(shop, new, page)
        earlier = f"download/v{version}/outbox-release-{version}.tar.gz"
        first_deploy(machine, FIRST_RUN.replace("latest/download/outbox-release.tar.gz", earlier), *CHOSEN)

        move_destination(machine, "second")
        follow(machine, commands("tools/release/README.md", "Upgrade to a release"), "Upgrade the stack", new)
        step("The manual's upgrade keeps every parameter, and the destination that a colleague has moved")

        move_destination(machine, "third")
        follow(machine, commands("tools/release/README.md", "Roll back to a release").replace("VERSION", version), "DOWNGRADE", old)
        step(f"The manual's rollback to {version} keeps them too, and that release verifies the stack")
        Stack(emulator.client, "outbox").delete()


def move_destination(machine: Machine, name: str) -> None:
    """As a colleague, who has another samconfig.toml."""
    shop = machine.shop
    shop.queue = shop.sqs.create_queue(QueueName=f"{name}.fifo", Attributes={"FifoQueue": "true"})["QueueUrl"]
    arn = f"{shop.queue_arn.rpartition(':')[0]}:{name}.fifo"
    options = f"--database {INSTANCE} --keep-code --yes --config-file {name}.toml --destination orders={arn}"
    with machine.shell(f"uv run --script outbox-release/deploy {options}") as command:
        check_verified(command)


def follow(machine: Machine, script: str, title: str, build: Build) -> None:
    shop = machine.shop
    before = parameters(shop, "outbox")
    with machine.shell(script) as command:
        plan = command.wait_for("Deploy? [y/N]")
        expect(title in plan, f"the plan lacks {title!r}:\n{plan}")
        command.answer("y")
        check_verified(command)

    after = parameters(shop, "outbox")
    changed = {name: (before[name], after[name]) for name in before.keys() & after.keys() if before[name] != after[name]}
    expect(not changed, f"these parameters have changed: {changed}")
    shop.check_code(build.zips)
    check_delivery(shop, "outbox")
