"""From a database's name or URL to a verified stack: look up, check, show, ask, deploy, verify."""

import argparse
import os
import re
import shutil
import sys
import tempfile
from pathlib import Path

from botocore.exceptions import BotoCoreError, NoCredentialsError

from . import checks, clone, hidden_values, keep_code, logins, offer, origins, outdated, precedence, programs, setup, summary, targets, url
from .aws import Aws
from .common import HERE, Error, read_text
from .config import read_words
from .destinations import target_arns
from .operation import UnknownResult
from .outbox import find as find_outbox
from .parameters import check_parameters
from .plan import PLACE, Plan
from .saved import Saved
from .stack import BEFORE_MIGRATION, UNFINISHED, Stack
from .template import is_release, template_defaults, value_problem
from .terminal import agrees, section
from .verification import verify

LOGINS = ("RelayDatabaseUser", "AdminDatabaseUser", "ProducerDatabaseUsers", "ConsumerDatabaseUsers")
# Plans and errors show these parameters.
NAMES = ("DatabaseHost", "MigrationDatabaseHost", "DatabaseName", "Schema", *LOGINS)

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
        names = {name: given.get(name, "") for name in NAMES}
        names |= {"--producer": " ".join(arguments.producer), "--consumer": " ".join(arguments.consumer)}
        if refused := [name for name, value in names.items() if url.NOT_A_NAME.search(value)]:
            raise Error(f"{refused[0]} looks like a URL, JSON or KEY=VALUE, and may hold a password. Give only the name")
        self.architecture = (template_defaults(self.template) | given)["Architecture"]

    def run(self) -> None:
        self.saved.require_writable()
        plan = start(self.arguments, self.saved, self.template)
        try:
            precedence.settle(plan)
            precedence.add_options(plan.parameters, self.arguments)
            self.architecture = plan["Architecture"]
            self.choose_code(plan)
            settle_parameters(plan, self.arguments)
            outbox = self.outbox(plan)
            checks.run(plan, self.arguments, outbox)
            hidden_values.check(plan)
            if plan.obstacles:
                summary.show_obstacles(plan)
                raise Error("nothing was changed. Remove the obstacles above, then run this command again")
        except Error as error:
            raise Error(f"{error}{outdated.hint(plan)}") from None
        if not (plan.keeps_code or self.bucket(plan)):
            plan.setup.add("Code", setup.bucket())
            plan.additions.append("a private bucket for the functions' code")

        summary.show_findings(plan)
        builds_later = self.builds_after_consent(plan)
        code = None if builds_later else self.code(plan)
        steps = [line for line, _ in plan.tasks]
        steps += summary.stack_steps(plan) if builds_later or not self.is_current(plan, code) else []
        if steps or plan.setup.added:
            summary.show_changes(plan, [BUILD] if builds_later else [], steps)
            self.require_tools()
            if declined := get_consent(plan, self.arguments):
                self.arguments.decline.append(declined)
                return self.run()
        else:
            print("\nNothing to change.")

        self.carry_out(plan, code or self.code(plan))
        verify(plan, outbox, self.arguments.alarm_email)

    def choose_code(self, plan: Plan) -> None:
        arguments = self.arguments
        if plan.may_ask and not arguments.keep_code and keep_code.would_do(plan, arguments.setup):
            # A release folder with the stack's template has nothing to build, and the same release.
            arguments.keep_code = (self.is_clone or plan.has_new_template()) and keep_code.offer(plan, self.is_clone)
        if arguments.keep_code:
            keep_code.begin(plan)

    def carry_out(self, plan: Plan, code: programs.Code | None) -> None:
        # An answer or a build can take long.
        for stack in (plan.setup.stack, plan.stack):
            stack.require_unchanged()
        is_new = not plan.stack.is_live
        try:
            self.change_stacks(plan, code)
        except (Error, BotoCoreError) as error:
            explain_stop(plan, is_new, error)
            raise

        # Only now, or a misspelt login that failed the deploy would fail the next one too.
        settings = {"stack_name": plan.stack.name, "region": plan.aws.region, "profile": plan.aws.profile}
        settings = {name: value for name, value in settings.items() if value}
        self.saved.save(settings, precedence.values_to_save(plan), precedence.origins_to_save(plan), plan.aws.account)

    def change_stacks(self, plan: Plan, code: programs.Code | None) -> None:
        plan.setup.deploy()
        plan.parameters |= {parameter: plan.setup.stack.outputs[name] for parameter, name in plan.pending.items()}
        for _, task in plan.tasks:
            task()

        if self.is_current(plan, code):
            return
        if code:
            deploy_stack(plan, plan.wanted, code, self.bucket(plan))
        else:
            plan.stack.deploy(plan.wanted, template=None)

    def bucket(self, plan: Plan) -> str:
        return self.saved.settings.get("s3_bucket") or plan.setup.stack.outputs.get("Code", "")

    def is_current(self, plan: Plan, code: programs.Code | None) -> bool:
        return plan.stack.has(code.template(self.bucket(plan)) if code else plan.stack.template, plan.wanted)

    @property
    def builds(self) -> bool:
        return self.is_clone and not self.arguments.keep_code

    def builds_after_consent(self, plan: Plan) -> bool:
        """A script needs no --yes if nothing changes. If only the code may have, just a build can show that."""
        return self.builds and (plan.may_ask or plan.stack.live_parameters != plan.wanted or plan.has_new_template())

    def code(self, plan: Plan) -> programs.Code | None:
        """None if the stack keeps its own."""
        if plan.keeps_code:
            return None
        self.require_tools()
        folder = clone.build_functions(self.architecture) if self.is_clone else HERE
        return programs.Code(self.template, folder, self.architecture, self.saved.settings.get("s3_prefix") or plan.stack.name)

    def outbox(self, plan: Plan) -> str | None:
        """The program of the release that the stack will run. Only --keep-code can do without it."""
        if plan.keeps_code:
            release = plan.stack.release
            places = [clone.built_outbox(release)] if self.is_clone else [find_outbox(self.folder), shutil.which("outbox")]
            return next((program for program in places if clone.is_outbox_of(release, program)), None)

        if program := clone.built_outbox(plan.release) if self.is_clone else find_outbox(self.folder):
            return program
        if plan.stack.is_live:
            print(f"{keep_code.HINT}.")
        if not self.is_clone:
            raise Error("the program outbox, which verifies the stack, is not on the PATH. Install it first (docs/start/install.md)")
        self.require_tools()
        return clone.build_outbox()

    def missing_tools(self) -> list[str]:
        return clone.missing_tools(self.architecture) if self.builds else []

    def require_tools(self) -> None:
        if self.missing_tools():
            raise Error("nothing was changed. Install what is missing, then run this command again")


def deploy_stack(plan: Plan, values: dict[str, str], code: programs.Code, bucket: str) -> None:
    """A new stack migrates in an update, because the rollback of an update keeps the functions and their logs."""
    stack, aws = plan.stack, plan.aws
    code.upload(aws, bucket)
    if not stack.found or stack.is_half_created:
        # A second step must change a parameter, or CloudFormation would skip it.
        has_second_step = values != values | BEFORE_MIGRATION
        first_line = UNFINISHED if has_second_step else ""
        stack.deploy(values | BEFORE_MIGRATION, *code.upload_template(aws, bucket, first_line), rolls_back=False)
        if not has_second_step:
            return
        print("The functions are in place. An update now finishes the stack.")
    stack.deploy(values, *code.upload_template(aws, bucket))


def explain_stop(plan: Plan, is_new: bool, error: Exception) -> None:
    """Says what state the stacks are in. It makes no call, because AWS may be why the command stops."""
    stack, prerequisites = plan.stack, plan.setup.stack
    if isinstance(error, UnknownResult):
        if is_new:
            print(f"The stack {stack.name} is not finished, so it may send nothing yet.")
        return
    if not stack.found:
        print(f"This command has not created the stack {stack.name}.")
    elif is_new:
        print(f"The stack {stack.name} stays with its schedules off, and so do any logs: /aws/lambda/{plan.prefix}-admin")
    elif not stack.last_operation:
        print(f"This command has not changed the stack {stack.name}.")
    if is_new and prerequisites.found:
        print(f"The stack {prerequisites.name} stays for your next attempt. If you give up, delete what stays to end its charges.")
    print("Remove the cause, then run this command again. It goes on from here.")


def start(arguments: argparse.Namespace, saved: Saved, template: str) -> Plan:
    """Signs in, and reads both stacks."""
    settings, defaults = saved.settings, template_defaults(template)
    name = arguments.stack_name or settings.get("stack_name", "outbox")
    if not re.fullmatch(r"[A-Za-z][A-Za-z0-9-]*", name):
        raise Error("a stack's name starts with a letter, and has only letters, digits and hyphens")
    by_hand = read_words(arguments.parameter_overrides)
    aws = Aws(arguments.region or settings.get("region") or os.environ.get("AWS_REGION"), arguments.profile or settings.get("profile"))
    print(f"Checking {arguments.database} in {aws.region}, account {aws.account}.", flush=True)
    stack, prerequisites = (Stack(aws, one, saved.tags(), settings.get("role_arn")) for one in (name, f"{name}-setup"))
    for one in (prerequisites, stack):
        one.wait_until_idle()
        one.require_usable()
    if stack.found and not {"DatabaseHost", "RelayEnabled"} <= stack.parameters.keys():
        raise Error(f"the stack {name} exists, and wasn't made from this template. Choose another --stack-name")

    known = origins.read(saved.record(), saved.parameters, aws.account)
    plan = Plan(aws, stack, setup.Setup(prerequisites), template, defaults, by_hand, saved.path, saved.parameters, known)
    plan.declined, plan.may_ask = set(arguments.decline), sys.stdin.isatty() and not arguments.yes
    return plan


def settle_parameters(plan: Plan, arguments: argparse.Namespace) -> None:
    """Applies the setup, and makes the checks that need no look-up."""
    precedence.turn_migration_on(plan)
    logins.name_after_stack(plan)
    # Sources has its own checks, with better advice than its pattern.
    for parameter, value in plan.parameters.items():
        if parameter != "Sources" and plan.concerns(parameter) and (expected := value_problem(parameter, value)):
            raise Error(f"{parameter} must be {expected}")
    outdated.check_destinations(plan)
    outdated.check_permissions(plan)

    if arguments.setup:
        plan.parameters |= offer.parameters_for(plan, arguments.setup)
    check_parameters(plan.parameters, plan.defaults, plan.stack.name)
    if plan.stack.is_live and not arguments.stack_name:
        confirm_move(plan)
    plan.permissions = targets.permissions(plan)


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
