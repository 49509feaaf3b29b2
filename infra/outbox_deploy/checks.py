"""Runs the look-ups and checks in order.

With --keep-code, only those run that the change concerns. In an incident, a full disk or a deleted queue must not block the cure.
If no change is given, the user wants the look-ups themselves, for example to find a green database or to store a new password.
"""

import argparse
import json
from contextlib import suppress
from pathlib import Path

from . import alarms, authority, blue_green, database, keep_code, layers, logins, network, offer, proxy, public_database, quota, targets
from .database import Database
from .environment import broken_rules, size_problem
from .named_setups import TIMING
from .outbox import Failed
from .outdated import differences
from .owner import given_password
from .plan import Plan
from .settings import problems
from .template import migration_parameters
from .url import Url
from .vpc import Peer

# Besides the migration's parameters, these decide whether the functions can connect.
SIGN_IN = ("DatabaseResourceId", "SessionPooler", "MigrationSessionPooler", "SecretKmsKeyArn")
NETWORK = ("VpcId", "SubnetIds", "SecurityGroupIds", "Ipv6DualStack")
CHANGING_OPTIONS = ("parameter_overrides", "destination", "producer", "consumer", "setup", "alarm_email")


def run(plan: Plan, arguments: argparse.Namespace, outbox: str | None) -> None:
    names_a_change = any(getattr(arguments, option) for option in CHANGING_OPTIONS) or bool(differences(plan))
    connects_anew = arguments.ca_file or plan.concerns(*migration_parameters(), *SIGN_IN, *NETWORK, *TIMING) or network.gains_service(plan)
    checks_connections = connects_anew or not names_a_change

    found = through = None
    if checks_connections:
        found, through = look_up_database(plan, arguments, outbox)
    else:
        identify_database(plan, arguments.database)
    plan.facts.insert(0, ("Outbox", f"schema {plan['Schema']} in {plan['DatabaseHost']}:{plan['DatabasePort']}/{plan['DatabaseName']}"))
    unnamed = set(targets.unconcerned(plan)) - dict(arguments.destination).keys()
    targets.look_up(plan, skipped=unnamed if names_a_change else set())

    # The database decides the recommendation, and the setup decides which endpoints are needed.
    if not arguments.setup and offer.is_open(plan):
        arguments.setup = offer.ask(plan)
        plan.parameters |= offer.parameters_for(plan, arguments.setup)
    offer.describe(plan, arguments.setup)
    if checks_connections:
        network.look_up(plan, found, through)
    else:
        network.skip(plan)

    if arguments.alarm_email or plan.concerns("AlarmTopicArn"):
        alarms.look_up(plan, arguments.alarm_email)
    if plan.concerns(*quota.PARAMETERS):
        quota.check(plan)
    keep_code.check(plan)
    check_template(plan)
    check_settings(plan, outbox)
    if not plan["ProducerDatabaseUsers"] and not plan.stack.is_live:
        plan.notes.append("This deploy lets no login enqueue. Pass --producer LOGIN, or grant it outbox_producer and USAGE on the schema")


def identify_database(plan: Plan, given: str | Url) -> None:
    plan.notes.append("Not checked: the database and the network, because this change doesn't concern them")
    if isinstance(given, Url):
        public_database.identify(plan, given)
        if given_password():
            plan.notes.append("The stored password stays. To replace it, run this command with only --database and --keep-code")
    else:
        database.identify(plan, given)


def look_up_database(plan: Plan, arguments: argparse.Namespace, outbox: str | None) -> tuple[Database | None, Peer | None]:
    """Returns the database and its proxy, as far as RDS knows them."""
    url = arguments.database if isinstance(arguments.database, Url) else None
    ca_file = arguments.ca_file or (url and url.ca_file)
    certificates = authority.look_up(plan, Path(ca_file).expanduser()) if ca_file else ""
    if not ca_file:
        layers.require_ca_file(plan)

    found = through = None
    if url:
        public_database.look_up(plan, url, certificates, outbox)
    else:
        found = database.look_up(plan, arguments.database)
    logins.look_up(plan)
    if found:
        through = proxy.look_up(plan, found)
        blue_green.look_up(plan, found)

    # Aurora's express configuration has a public authority.
    if not (found and found.is_express):
        authority.check_region(plan)
    return found, through


def check_template(plan: Plan) -> None:
    if problem := size_problem(plan.values, plan.stack.name, plan.aws.region):
        plan.stop(*problem)
    # An obstacle may leave a value empty, and the rules would report that a second time.
    if plan.obstacles:
        return

    # The stack's own template has accepted its present values.
    accepted = broken_rules(plan.deployed) if plan.keeps_code else []
    for advice in broken_rules(plan.values):
        if advice not in accepted:
            plan.stop("The parameters don't fit together", advice)


def check_settings(plan: Plan, outbox: str | None) -> None:
    destinations_file = layers.destinations_file(plan)
    # The program outbox reports a file that is not valid.
    with suppress(ValueError, TypeError):
        plan.n_destinations_in_file = len(json.loads(destinations_file or b""))
    if plan.obstacles:
        return

    unchecked = "Not checked: whether the functions accept their settings, because"
    if not outbox:
        plan.notes.append(f"{unchecked} {plan.without_outbox}")
        return
    try:
        found = problems(outbox, plan.values, plan.stack.name, plan.aws.region, destinations_file)
        # The settings come from this command's template, which may have some that the stack's release doesn't know.
        if found and plan.keeps_code and plan.release != plan.stack.release:
            present = problems(outbox, plan.deployed, plan.stack.name, plan.aws.region)
            found = [problem for problem in found if problem not in present]
            plan.notes += [f"{unchecked} the stack runs another release than this command"] if present else []
    except Failed as failed:
        plan.notes.append(f"{unchecked} {failed}")
        return
    for problem in found:
        plan.stop(*problem)
