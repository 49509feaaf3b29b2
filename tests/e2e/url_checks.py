"""The checks of `deploy --database URL` in `make e2e`, for a Postgres with TLS and its own authority."""

from pathlib import Path

from deploy_checks import ADDRESS, HOURLY, check_delivery, check_unchanged, check_verified, confirm_address, parameters, state
from deployment import Stack
from emulator import Emulator
from pooler import IN_TRANSACTIONS, session_pooler
from postgres import HOST, NAME
from release_folder import ReleaseFolder, current_release
from shop import PRODUCER, Shop, new_shop
from steps import expect, step
from wake_stack import Build

LIVED_IN = Path(__file__).parents[2] / "tests" / "lived_in.sql"


def check_direct(emulator: Emulator, build: Build) -> None:
    name = "direct"
    with new_shop(emulator, name) as shop:
        shop.execute(LIVED_IN.read_text())
        shop.execute(f"ALTER ROLE {NAME}_owner PASSWORD '{shop.password}'; GRANT CONNECT ON DATABASE {NAME} TO {PRODUCER}")
        release = current_release(shop, build)
        args = command_line(shop, name, f"postgres://{NAME}_owner@{HOST}:{shop.database.port}/{NAME}")
        with_authority = [*args, "--ca-file", str(shop.database.ca_file)]
        check_stops(release, name, args, shop.password, "Pass --ca-file")
        check_stops(release, name, with_authority, "wrong", "password authentication failed")
        check_stops(release, name, [*with_authority, "--producer", "misspelt"], shop.password, "login misspelt does not exist")
        shop.execute(f"ALTER ROLE {NAME}_owner NOCREATEROLE")
        check_stops(release, name, with_authority, shop.password, f"ALTER ROLE {NAME}_owner CREATEROLE")
        shop.execute(f"ALTER ROLE {NAME}_owner CREATEROLE")
        check_deploys(release, name, with_authority)
        step("With a URL and its authority, one command tries the connection, migrates the lived-in database and verifies")


def check_pooled(emulator: Emulator, build: Build) -> None:
    name = "pooled"
    with new_shop(emulator, name) as shop, session_pooler(shop.database) as port:
        release = current_release(shop, build)

        def through(database: str) -> list[str]:
            return command_line(shop, name, f"postgres://master@{HOST}:{port}/{database}?sslrootcert={shop.database.ca_file}")

        check_stops(release, name, through(IN_TRANSACTIONS), shop.password, "port for session mode")
        check_deploys(release, name, through(NAME))
        step("The same works through a pooler in session mode. One in transaction mode is refused")


def command_line(shop: Shop, name: str, url: str) -> list[str]:
    values = f"--destination orders={shop.queue_arn} --producer {PRODUCER} --alarm-email {ADDRESS} --stack-name {name} --yes"
    return ["deploy", "--database", url, *values.split(), "--parameter-overrides", *HOURLY]


def check_stops(release: ReleaseFolder, name: str, args: list[str], password: str, cure: str) -> None:
    before = state(release, name)
    with release.python(*args, OUTBOX_DATABASE_PASSWORD=password) as command:
        output = command.finish(1)
    expect("nothing was changed" in output and cure in output, f"deploy doesn't say {cure!r}:\n{output}")
    check_unchanged(before, state(release, name), "although its trial failed")


def check_deploys(release: ReleaseFolder, name: str, args: list[str]) -> None:
    shop = release.shop
    with release.python(*args, OUTBOX_DATABASE_PASSWORD=shop.password) as command:
        confirm_address(shop, command, name)
        check_verified(command)
    check_delivery(shop, name)

    cloudformation, logs = shop.emulator.client("cloudformation"), shop.emulator.client("logs")
    places = {
        "the output": command.log.read_text(),
        "samconfig.toml": release.config.read_text(),
        "the parameters": parameters(shop, name),
        "the setup stack": cloudformation.get_template(StackName=f"{name}-setup"),
        "the admin function's log": logs.filter_log_events(logGroupName=f"/aws/lambda/{name}-admin"),
    }
    for place, content in places.items():
        expect(shop.password not in str(content), f"the password is in {place}.")
    Stack(shop.emulator.client, name).delete()
