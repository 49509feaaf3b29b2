"""samconfig.toml wins over the stack, but it may be older, or another stack's. It must not move the stack or drop a destination unasked."""

import json
import shlex
from fnmatch import fnmatchcase
from pathlib import Path

from .common import Error, split
from .destinations import GRANTS, read_destinations
from .plan import PLACE, Plan, overrides
from .terminal import agrees


def differences(plan: Plan) -> list[str]:
    """The parameters that only the file asks for. The stack's permissions also have those for its destinations."""
    names = [name for name in plan.from_file if name not in plan.by_hand and name not in GRANTS.values()]
    return [name for name in names if plan.from_file[name] != plan.deployed.get(name)]


def hint(plan: Plan, path: Path) -> str:
    """An addition to any error of the checks."""
    if not (names := ", ".join(differences(plan))):
        return ""
    state = "has other values" if plan.stack.is_live else "is not deployed"
    return f"\n{path} sets {names}, and the stack {plan.stack.name} {state}. If those lines are outdated, delete them"


def check_place(plan: Plan) -> None:
    for name in PLACE:
        if plan.stack.is_live and plan[name] and name in differences(plan):
            raise Error(
                f"the stack {plan.stack.name} is set up for the {name} {plan.deployed[name]}, not {plan[name]}. For a second stack, pass "
                f"--stack-name and --config-env. Otherwise confirm the value that you want with {overrides(name)}"
            )


def check_permissions(plan: Plan, path: Path) -> None:
    """With DestinationsFile, only the permissions show that a destination would go."""
    for name in GRANTS.values():
        lost = [arn for arn in split(plan.deployed[name]) if not any(fnmatchcase(arn, kept) for kept in split(plan[name]))]
        if lost and plan["DestinationsFile"] and name in plan.from_file and name not in plan.by_hand:
            cause = f"{name} in {path} lacks {', '.join(lost)}, which the stack may send to"
            if not (plan.may_ask and agrees(f"{cause}. Remove that from the stack?")):
                plan.stop(cause, f"To keep that, delete {name} and Layers from the file. To remove it, pass {overrides(name)}")


def check_destinations(plan: Plan, path: Path) -> None:
    if not (plan.deployed["Destinations"] and plan["Destinations"]) or "Destinations" in plan.by_hand:
        return
    before, after = read_destinations(plan.deployed["Destinations"]), read_destinations(plan["Destinations"])
    for name in [name for name in before if name not in after]:
        cause = f"{path} lacks the destination {name}, which the stack has"
        wanted = json.loads(plan["Destinations"])
        if not plan.may_ask:
            removal = shlex.quote(f"Destinations={json.dumps(wanted, ensure_ascii=False)}")
            plan.stop(cause, f"To keep it, delete Destinations from that file. To remove it, add:\n--parameter-overrides {removal}")
        elif not agrees(f"{cause}. Remove it from the stack?"):
            wanted[name] = json.loads(plan.deployed["Destinations"])[name]
            plan.parameters["Destinations"] = json.dumps(wanted, ensure_ascii=False)
