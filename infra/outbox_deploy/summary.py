"""Prints the plan."""

import shlex

from . import changes, keep_code, outdated, price
from .common import split
from .destinations import GRANTS, read_destinations, target_arns
from .plan import PLACE, Plan
from .template import migration_parameters
from .terminal import section

# An update shows only these facts. Its changes are in its steps.
FACTS_OF_UPDATE = ("Outbox", "Database", "Blue/green", "Setup", "Figures")


def show_obstacles(plan: Plan) -> None:
    section("Notes", plan.notes)
    section("The deploy will also ask to change your network", plan.network_changes)
    section("Obstacles", [f"{cause}.\n{cure}" for cause, cure in plan.obstacles])


def show_findings(plan: Plan) -> None:
    print()
    for label, fact in plan.facts:
        if label in FACTS_OF_UPDATE or not plan.stack.is_live:
            print(f"  {label:<13}{fact}")
    section("Notes", plan.notes)


def stack_steps(plan: Plan) -> list[str]:
    name = plan.stack.name
    if plan.stack.is_live:
        lines = [update_title(plan), *parameter_changes(plan), *new_targets(plan), *warnings(plan)]
    elif plan.stack.found:
        lines = [f"Finish the stack {name}, which an earlier run has created, with {plan.release}"]
    else:
        lines = [f"Create the stack {name} with {plan.release}: the functions with their roles, schedules, queues and alarms"]
    return ["\n".join(step) for step in (lines, migration(plan)) if step]


def update_title(plan: Plan) -> str:
    name, old, new = plan.stack.name, plan.stack.release, plan.release
    if plan.keeps_code:
        return f"Update the stack {name}. It keeps its code and template, of {old}"
    if old != new:
        return f"{'DOWNGRADE' if new < old else 'Upgrade'} the stack {name} from {old} to {new}"
    return f"Update the stack {name} with this folder's code and template. The stack and the folder are both {new}"


def parameter_changes(plan: Plan) -> list[str]:
    before, after, from_file = plan.deployed, plan.wanted, outdated.differences(plan)
    old_arns, new_arns = (set(target_arns(values["Destinations"], plan.aws.region).values()) for values in (before, after))
    lines = []
    for name, value in after.items():
        # The destinations' own lines already show these targets.
        follows_targets = name in GRANTS.values() and set(split(before[name])) ^ set(split(value)) <= old_arns ^ new_arns
        if value == before[name] or (follows_targets and plan["Destinations"]):
            continue
        of_file = changes.of_parameter(name, before[name], plan.from_file[name]) if name in from_file else []
        for line in changes.of_parameter(name, before[name], "(new)" if name in plan.pending else value):
            if line in of_file:
                line += f" (from {plan.path.name})"
            # An option has added to the file's value.
            elif any(other.partition(":")[0] == line.partition(":")[0] for other in of_file):
                line += f" (partly from {plan.path.name})"
            lines.append(line)

    stack = plan.stack
    lines += [f"Set the tag {name} to {value}" for name, value in stack.tags.items() if stack.old_tags.get(name) != value]
    if stack.role not in (None, stack.found.get("RoleARN")):
        lines.append(f"Let CloudFormation use the role {stack.role}")
    return lines


def new_targets(plan: Plan) -> list[str]:
    """A deploy accepts no target, because it may be on a copy of another stack's database."""
    if not (plan.deployed["Destinations"] and plan["Destinations"]):
        return []
    old_arns, new_arns = (target_arns(values["Destinations"], plan.aws.region) for values in (plan.deployed, plan.wanted))
    entries = read_destinations(plan["Destinations"])
    settings = {"AWS_PROFILE": plan.aws.profile, "AWS_REGION": plan.aws.region}
    aws = "".join(f"{name}={shlex.quote(value)} " for name, value in settings.items() if value)
    resume = ["outbox", "--via", f"{plan.prefix}-admin", "resume", *(["--all-sources"] if plan["Sources"] else [])]
    return [
        f"{name} will REFUSE the relay until you accept its new target: {aws}"
        + shlex.join([*resume, name, "--target", entries[name]["target"].strip(), "--reason", "new target"])
        for name, arn in new_arns.items()
        if old_arns.get(name, arn) != arn
    ]


def warnings(plan: Plan) -> list[str]:
    lines = []
    if lost := sorted(plan.stack.parameters.keys() - plan.wanted.keys()):
        lines.append(f"REMOVE the parameters that {plan.release} doesn't have: {', '.join(lost)}")
    if plan.changes(*PLACE):
        lines.append("MOVE the relay. If that is another outbox, the old one's messages will wait. A second stack needs --stack-name")
    if plan.deployed["WakeUp"] == "true" != plan["WakeUp"]:
        lines.append("REMOVE the wake queue. Producers that still send wakes will log warnings")
    if not plan.keeps_code and keep_code.would_do(plan, None):
        lines.append(keep_code.HINT)
    return lines


def migration(plan: Plan) -> list[str]:
    if plan["MigrateInDeploy"] != "true":
        is_due = plan.changes(*migration_parameters()) or plan.has_new_template()
        return ["Leave the migration to you, because MigrateInDeploy is false"] if is_due else []
    if not plan.would_migrate():
        return []

    schema = "each source's schema" if plan["Sources"] else f"the schema {plan['Schema']}"
    is_first = plan.changes("MigrateInDeploy", "MigrationSecretArn", *PLACE)
    where = " in new outboxes. In an existing one, grant it USAGE on the schema yourself" if plan["Sources"] else ""
    grants = [
        f"let {login} {right}{where}"
        for name, right in (("ProducerDatabaseUsers", "enqueue"), ("ConsumerDatabaseUsers", "use the inbox"))
        for login in split(plan[name])
        if is_first or login not in split(plan.deployed[name])
    ]
    if not is_first:
        may_upgrade = plan.changes("Sources") or (plan.has_new_template() and plan.release >= plan.stack.release)
        return [f"In the database, {'upgrade' if may_upgrade else 'check'} {schema}, and set up the logins", *grants]
    return [
        f"In the database, create or upgrade {schema}, its roles and the functions' logins",
        f"sign in with {'the new secret' if 'MigrationSecretArn' in plan.pending else plan['MigrationSecretArn']}",
        "where needed, grant it CONNECT and CREATE on the database, and the functions' logins CONNECT",
        "if another role owns the database or the schema, act as that role where needed",
        "let the admin function read that secret from now on, for upgrades",
        *grants,
        *([] if plan.has_checked_rights else untried(plan)),
    ]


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
