"""From a database's name or URL to a verified stack: look up, check, show, ask, deploy, verify."""

import argparse
import json
import os
import re
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

from botocore.exceptions import BotoCoreError, NoCredentialsError

from . import (
    alarms,
    authority,
    blue_green,
    clone,
    database,
    layers,
    logins,
    network,
    offer,
    outdated,
    programs,
    proxy,
    public_database,
    quota,
    setup,
    summary,
    targets,
)
from .aws import Aws, Denied
from .common import HERE, Error, merge, read_text, split
from .config import read_words
from .destinations import grants, target_arns
from .environment import broken_rules, size_problem
from .outbox import Failed
from .outbox import find as find_outbox
from .parameters import check_parameters
from .plan import PLACE, Plan
from .saved import Saved, add_options, kept
from .settings import problems
from .stack import BEFORE_MIGRATION, UNFINISHED, Stack
from .template import is_release, template_defaults, value_problem
from .terminal import agrees, section
from .url import Url

BUILD = "Build the functions with cargo-lambda, before anything changes. On two cores, the first build can take half an hour"


def deploy(arguments: argparse.Namespace) -> None:
    with tempfile.TemporaryDirectory() as folder:
        deployment = Deployment(arguments, Path(folder))
        try:
            deployment.run()
        except (Error, BotoCoreError) as error:
            # Whatever has stopped this run, the next one shouldn't stop for a tool.
            section("Missing on this machine", deployment.missing_tools())
            is_signed_out = isinstance(error, NoCredentialsError)
            raise Error("found no AWS credentials. Sign in, or pass --profile" if is_signed_out else str(error)) from None


class Deployment:
    def __init__(self, arguments: argparse.Namespace, folder: Path) -> None:
        self.arguments, self.folder = arguments, folder
        self.saved = Saved(arguments)
        self.template = read_text(HERE / "template.yaml")
        self.is_clone = not is_release(self.template)
        given = self.saved.parameters | read_words(arguments.parameter_overrides)
        self.architecture = (template_defaults(self.template) | given)["Architecture"]

    def run(self) -> None:
        self.saved.require_writable()
        plan = start(self.arguments, self.saved, self.template)
        self.architecture = plan["Architecture"]
        try:
            permissions = settle_parameters(plan, self.arguments, self.saved.path)
            outbox = self.outbox()
            look_up(plan, self.arguments, outbox)
        except Error as error:
            raise Error(f"{error}{outdated.hint(plan, self.saved.path)}") from None
        if not self.bucket(plan):
            plan.setup.add("Code", setup.bucket())
            plan.additions.append("a private bucket for the functions' code")

        summary.show_findings(plan)
        values = plan.values | permissions
        code = None if self.builds_after_consent(plan, values) else self.code(plan)
        steps = [line for line, _ in plan.tasks]
        steps += [] if code and self.is_current(plan, values, code) else summary.stack_steps(plan, values)
        if steps or plan.setup.added:
            summary.show_changes(plan, [] if code else [BUILD], steps)
            self.require_tools()
            if declined := get_consent(plan, self.arguments):
                self.arguments.decline.append(declined)
                return self.run()
        else:
            print("\nNothing to change.")
        self.carry_out(plan, permissions, code or self.code(plan))
        verify(plan, outbox, self.arguments.alarm_email)

    def carry_out(self, plan: Plan, permissions: dict[str, str], code: programs.Code) -> None:
        # An answer or a build can take long.
        for stack in (plan.setup.stack, plan.stack):
            stack.require_unchanged()
        plan.setup.deploy()
        plan.parameters |= {parameter: plan.setup.stack.outputs[name] for parameter, name in plan.pending.items()}
        for _, task in plan.tasks:
            task()
        if not self.is_current(plan, plan.values | permissions, code):
            deploy_stack(plan, plan.values | permissions, code, self.bucket(plan))
        # Only now, or a misspelt login that failed the deploy would fail the next one too.
        settings = {"stack_name": plan.stack.name, "region": plan.aws.region, "profile": plan.aws.profile}
        self.saved.save({name: value for name, value in settings.items() if value}, plan.parameters)

    def bucket(self, plan: Plan) -> str:
        return self.saved.settings.get("s3_bucket") or plan.setup.stack.outputs.get("Code", "")

    def is_current(self, plan: Plan, values: dict[str, str], code: programs.Code) -> bool:
        return plan.stack.has(code.template(self.bucket(plan)), values)

    def builds_after_consent(self, plan: Plan, values: dict[str, str]) -> bool:
        """A script needs no --yes if nothing changes. If only the code may have, just a build can show that."""
        return self.is_clone and (plan.may_ask or plan.stack.live_parameters != values or plan.has_new_template())

    def code(self, plan: Plan) -> programs.Code:
        self.require_tools()
        folder = clone.build_functions(self.architecture) if self.is_clone else HERE
        return programs.Code(self.template, folder, self.architecture, self.saved.settings.get("s3_prefix") or plan.stack.name)

    def outbox(self) -> str:
        if program := clone.built_outbox() if self.is_clone else find_outbox(self.folder):
            return program
        if not self.is_clone:
            raise Error("the program outbox, which verifies the stack, is not on the PATH. Install it first (docs/start/install.md)")
        self.require_tools()
        return clone.build_outbox()

    def missing_tools(self) -> list[str]:
        return clone.missing_tools(self.architecture) if self.is_clone else []

    def require_tools(self) -> None:
        if self.missing_tools():
            raise Error("nothing was changed. Install what is missing, then run this command again")


def deploy_stack(plan: Plan, values: dict[str, str], code: programs.Code, bucket: str) -> None:
    """A new stack migrates in an update, because the rollback of an update keeps the functions and their logs."""
    stack, aws, is_new = plan.stack, plan.aws, not plan.stack.is_live
    code.upload(aws, bucket)
    try:
        if not stack.found or stack.is_half_created:
            # A second step must change a parameter, or CloudFormation would skip it.
            has_second_step = values != values | BEFORE_MIGRATION
            template = code.upload_template(aws, bucket, UNFINISHED if has_second_step else "")
            stack.deploy(values | BEFORE_MIGRATION, rolls_back=False, TemplateURL=template)
            if not has_second_step:
                return
            print("The functions are in place. An update now finishes the stack.")
        stack.deploy(values, TemplateURL=code.upload_template(aws, bucket))
    except Error:
        if is_new and stack.found:
            print(f"The stack {stack.name} stays with its schedules off, and so do any logs: /aws/lambda/{plan.prefix}-admin")
        if is_new and plan.setup.stack.found:
            print(f"The stack {plan.setup.stack.name} stays for your next attempt. If you give up, delete what stays to end its charges.")
        print("Remove the cause, then run this command again. It goes on from here.")
        raise


def start(arguments: argparse.Namespace, saved: Saved, template: str) -> Plan:
    """The command line wins over the file, and the file over the deployed stack."""
    settings, defaults = saved.settings, template_defaults(template)
    name = arguments.stack_name or settings.get("stack_name", "outbox")
    if not re.fullmatch(r"[A-Za-z][A-Za-z0-9-]*", name):
        raise Error("a stack's name starts with a letter, and has only letters, digits and hyphens")
    by_hand = read_words(arguments.parameter_overrides)
    aws = Aws(arguments.region or settings.get("region") or os.environ.get("AWS_REGION"), arguments.profile or settings.get("profile"))
    print(f"Checking {arguments.database} in {aws.region}, account {aws.account}.", flush=True)
    stack, prerequisites = (Stack(aws, one, saved.tags(), settings.get("role_arn")) for one in (name, f"{name}-setup"))
    for one in (prerequisites, stack):
        if sys.stdin.isatty():
            one.wait_until_idle()
        one.require_usable()
    if stack.found and not {"DatabaseHost", "RelayEnabled"} <= stack.parameters.keys():
        raise Error(f"the stack {name} exists, and wasn't made from this template. Choose another --stack-name")

    deployed = kept(stack.live_parameters, saved.parameters | by_hand, defaults, aws.region)
    parameters = {"Architecture": defaults["Architecture"], "MigrateInDeploy": "true"} | deployed | saved.parameters | by_hand
    # Someone may have added an id for a switch-over, and an older file must not take it away.
    if "DatabaseResourceId" in deployed.keys() - by_hand.keys():
        parameters["DatabaseResourceId"] = merge(deployed["DatabaseResourceId"], split(parameters["DatabaseResourceId"]))
    plan = Plan(aws, stack, setup.Setup(prerequisites), template, defaults, by_hand, saved.parameters, parameters)
    plan.declined, plan.may_ask = set(arguments.decline), sys.stdin.isatty() and not arguments.yes
    return plan


def settle_parameters(plan: Plan, arguments: argparse.Namespace, path: Path) -> dict[str, str]:
    """Applies the options, and makes the checks that need no look-up. Returns the relay's permissions to send."""
    add_options(plan.parameters, arguments)
    # Sources has its own checks, with better advice than its pattern.
    for parameter, value in plan.parameters.items():
        if parameter != "Sources" and (expected := value_problem(parameter, value)):
            raise Error(f"{parameter} must be {expected}")
    outdated.check_destinations(plan, path)
    outdated.check_permissions(plan, path)
    if arguments.setup:
        plan.parameters |= offer.parameters_for(plan, arguments.setup)
    check_parameters(plan.parameters, plan.defaults, plan.stack.name)
    outdated.check_place(plan)
    if plan.stack.is_live and not arguments.stack_name:
        confirm_move(plan)
    return grants(plan.parameters, plan.aws.region)


def confirm_move(plan: Plan) -> None:
    """The command for a second database may have these parameters anyway, so they alone don't show that this stack is meant."""
    changed = [name for name in PLACE if name in plan.by_hand and plan[name] != plan.deployed[name]]
    before, after = (target_arns(values["Destinations"], plan.aws.region) for values in (plan.deployed, plan.values))
    # Another host with the same targets is a proxy, or a restored copy.
    if not changed or (changed == ["DatabaseHost"] and before == after):
        return
    name, move = plan.stack.name, f"from the {changed[-1]} {plan.deployed[changed[-1]]} to {plan[changed[-1]]}"
    if not (plan.may_ask and agrees(f"Move the stack {name} {move}?")):
        raise Error(
            f"this would move the stack {name} {move}. For a second stack, pass --stack-name and --config-env. "
            f"To move this one, add --stack-name {name}"
        )


def look_up(plan: Plan, arguments: argparse.Namespace, outbox: str) -> None:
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
    plan.facts.append(("Outbox", f"schema {plan['Schema']} in {plan['DatabaseHost']}:{plan['DatabasePort']}/{plan['DatabaseName']}"))
    logins.look_up(plan)
    if found:
        through = proxy.look_up(plan, found)
        blue_green.look_up(plan, found)
    targets.look_up(plan)
    # The database decides the recommendation, and the setup decides which endpoints are needed.
    if not arguments.setup and offer.is_open(plan):
        arguments.setup = offer.ask(plan)
        plan.parameters |= offer.parameters_for(plan, arguments.setup)
    offer.describe(plan, arguments.setup)
    network.look_up(plan, found, through)
    alarms.look_up(plan, arguments.alarm_email)
    quota.check(plan)
    if problem := size_problem(plan.values, plan.stack.name, plan.aws.region):
        plan.stop(*problem)
    # An obstacle may leave a value empty, and the rules would report that a second time.
    if not plan.obstacles:
        for advice in broken_rules(plan.values):
            plan.stop("The parameters don't fit together", advice)
    check_settings(plan, outbox)
    if not plan["ProducerDatabaseUsers"]:
        plan.notes.append("This deploy lets no login enqueue. Pass --producer LOGIN, or grant outbox_producer yourself")
    if plan.obstacles:
        summary.show_obstacles(plan)
        raise Error("nothing was changed. Remove the obstacles above, then run this command again")


def check_settings(plan: Plan, outbox: str) -> None:
    destinations_file = layers.destinations_file(plan)
    # The program outbox reports a file that is not valid.
    with suppress(ValueError, TypeError):
        plan.n_destinations_in_file = len(json.loads(destinations_file or b""))
    if plan.obstacles:
        return
    try:
        for problem in problems(outbox, plan.values, plan.stack.name, plan.aws.region, destinations_file):
            plan.stop(*problem)
    except Failed as failed:
        plan.notes.append(f"Not checked: whether the functions accept their settings, because {failed}")


def get_consent(plan: Plan, arguments: argparse.Namespace) -> str | None:
    """Returns the kind of change to the network that the user wants to go on without, if any."""
    questions = {}
    if plan.network_changes and not arguments.change_network:
        questions["--change-network"] = "Make these changes to your network?"
    if not arguments.yes:
        questions["--yes"] = "Deploy?"
    if questions and not sys.stdin.isatty():
        raise Error(f"nothing was changed. This is not a terminal, so pass {' and '.join(questions)} to confirm the plan")
    if "--change-network" in questions and not agrees(questions["--change-network"]):
        has_endpoints = any(plan.setup.resources[name]["Type"] == "AWS::EC2::VPCEndpoint" for name in plan.setup.added)
        kind = "endpoints" if has_endpoints else "rules"
        if agrees(f"Plan again without the {kind}, as --decline {kind} does?"):
            return kind
        raise Error("nothing was changed. You can make those changes yourself, or give other SubnetIds and SecurityGroupIds")
    if "--yes" in questions and not agrees(questions["--yes"]):
        raise Error("nothing was changed")
    return None


def verify(plan: Plan, outbox: str, address: str | None) -> None:
    """outbox verify accepts any confirmed subscriber, so the given address is checked here."""
    problems = []
    try:
        if sys.stdin.isatty() and not alarms.is_confirmed(plan, address):
            alarms.wait(plan, address)
        if not alarms.is_confirmed(plan, address):
            problems.append(f"Alarms don't reach {address or 'anyone'} yet. Open the link in AWS's mail, or request another in SNS")
    except Denied as denied:
        if address:
            problems.append(f"It is unknown whether {address} has confirmed the alarms, because {denied}. Get that permission")
    if not programs.verify(outbox, plan.aws, plan.prefix):
        problems.append("Fix the problems that outbox verify has reported")
    if problems:
        raise Error(f"the stack {plan.stack.name} is deployed, but not verified. {'. '.join(problems)}. Then run this command again")
    limit = "" if plan.can_probe else " No test message was sent, because the functions have no route to SQS."
    print(f"\nThe stack {plan.stack.name} is deployed and verified.{limit}")
