"""Prints the plan."""

from . import price
from .common import split
from .destinations import target_arns
from .plan import PLACE, Plan
from .terminal import section


def show_obstacles(plan: Plan) -> None:
    section("Notes", plan.notes)
    section("The deploy will also ask to change your network", plan.network_changes)
    section("Obstacles", [f"{cause}.\n{cure}" for cause, cure in plan.obstacles])


def show_findings(plan: Plan) -> None:
    print()
    for label, fact in plan.facts:
        print(f"  {label:<13}{fact}")
    section("Notes", plan.notes)


def stack_steps(plan: Plan, values: dict[str, str]) -> list[str]:
    if plan.stack.is_live:
        lines = [f"Update the stack {plan.stack.name}, with the code and the template of this release"]
        if values == plan.stack.parameters and not plan.has_new_template():
            lines = [f"Update the stack {plan.stack.name}, if its code, tags or role have changed"]
        for name, value in values.items():
            if value != (old := plan.stack.parameters.get(name, plan.defaults[name])):
                lines.append(f"{name}: {old or '(empty)'} -> {'(new)' if name in plan.pending else value or '(empty)'}")
        before, after = (target_arns(one.get("Destinations", ""), plan.aws.region) for one in (plan.stack.parameters, values))
        lines += [f"REMOVE the destination {name}, whose messages will then wait" for name in before if after and name not in after]
        if any(plan.deployed[name] != values[name] for name in PLACE):
            lines.append("MOVE the relay. If that is another outbox, the old one's messages will wait. A second stack needs --stack-name")
        if plan.deployed["WakeUp"] == "true" != values["WakeUp"]:
            lines.append("REMOVE the wake queue. Producers that still send wakes will log warnings")
    elif plan.stack.found:
        lines = [f"Finish the stack {plan.stack.name}, which an earlier run has created"]
    else:
        lines = [f"Create the stack {plan.stack.name}: the functions with their roles, schedules, queues and alarms"]
    if plan["MigrateInDeploy"] != "true":
        return ["\n".join(lines), "Leave the migration to you, because MigrateInDeploy is false"]
    if not plan.would_migrate():
        return ["\n".join(lines)]
    schema = "each source's schema" if plan["Sources"] else f"the schema {plan['Schema']}"
    migration = [f"In the database, create or upgrade {schema}, its roles and the functions' logins"]
    migration.append(f"sign in with {'the new secret' if 'MigrationSecretArn' in plan.pending else plan['MigrationSecretArn']}")
    migration.append("where needed, grant it CONNECT and CREATE on the database, and the functions' logins CONNECT")
    migration.append("if another role owns the database or the schema, act as that role where needed")
    migration.append("let the admin function read that secret from now on, for upgrades")
    migration += [f"let {login} enqueue" for login in split(plan["ProducerDatabaseUsers"])]
    migration += [f"let {login} use the inbox" for login in split(plan["ConsumerDatabaseUsers"])]
    if not plan.has_checked_rights:
        migration += untried(plan)
    return ["\n".join(lines), "\n".join(migration)]


def untried(plan: Plan) -> list[str]:
    failure = "the old relay keeps running" if plan.stack.is_live else "the stack stays"
    return [
        "Only the migration can see the logins. Yours must exist. The one that signs in needs CREATEROLE for new logins,",
        "and must own the database or be able to join its owner, as a master can with the roles that it has created.",
        f"Otherwise the migration names the cure, {failure}, and this command goes on from there",
    ]


def show_changes(plan: Plan, preparations: list[str], steps: list[str]) -> None:
    if plan.setup.added:
        title = f"{'Add to' if plan.setup.stack.found else 'Create'} the stack {plan.setup.stack.name}:"
        steps = ["\n".join([title, *plan.additions, *(["the changes to your network below"] if plan.network_changes else [])]), *steps]
    section("Plan", preparations + steps)
    section("Changes to your network", plan.network_changes)
    price.show(plan)
