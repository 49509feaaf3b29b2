"""--keep-code changes parameters, and leaves the stack's code and template alone. The stack may be of another release than this command."""

from .common import Error
from .destinations import GRANTS
from .named_setups import name_of
from .plan import Plan
from .terminal import agrees

HINT = "To change only parameters, add --keep-code. It needs no build, and keeps the stack's release"


def would_do(plan: Plan, setup: str | None) -> bool:
    """Whether the user asks for a change of parameters that the stack's code can take."""
    if not plan.stack.is_live or plan.changes("Architecture") or lacking(plan):
        return False
    # The stack's permissions also have those for its destinations, so they would always seem to change.
    names = [name for name in plan.parameters if name in plan.by_hand or name not in GRANTS.values()]
    return plan.changes(*names) or setup not in (None, name_of(plan.deployed, plan.defaults))


def offer(plan: Plan, needs_build: bool) -> bool:
    action = "build and deploy" if needs_build else "deploy"
    print(f"\nThe stack runs {plan.stack.release}. This command would also {action} this folder's code ({plan.release}).")
    return agrees("Keep the stack's code instead, as --keep-code does?")


def begin(plan: Plan) -> None:
    if not plan.stack.is_live:
        raise Error(
            f"--keep-code needs a deployed stack, and {plan.stack.name} {'is unfinished' if plan.stack.found else 'was not found'}. "
            "Check --stack-name, --region and --profile, or leave the option out"
        )
    if plan.changes("Architecture"):
        raise Error(f"the stack's code is built for {plan.deployed['Architecture']}, so --keep-code can't change Architecture")

    plan.keeps_code = True
    # A newer stack has parameters that this command doesn't know.
    plan.defaults = plan.stack.parameters | plan.defaults


def lacking(plan: Plan) -> list[str]:
    return [name for name in plan.defaults if name not in plan.stack.parameters and plan.changes(name)]


def check(plan: Plan) -> None:
    if plan.keeps_code and (names := ", ".join(lacking(plan))):
        plan.stop(f"The stack runs {plan.stack.release}, which has no parameter {names}", "To upgrade the stack, leave out --keep-code")
