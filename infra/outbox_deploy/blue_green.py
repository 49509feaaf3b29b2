"""Lets the functions sign in after a switch-over, and keeps a migration from breaking the replication."""

from .common import merge, split
from .database import Database, check_iam, describe
from .plan import Plan, overrides

# The template has no loop, so it grants this many.
MAX_RESOURCE_IDS = 4


def look_up(plan: Plan, blue: Database) -> None:
    with plan.checking("whether a blue/green deployment is open. It needs a second DatabaseResourceId, and a migration may break it"):
        for deployment in plan.aws.call("rds", "describe_blue_green_deployments").get("BlueGreenDeployments", []):
            if deployment.get("Source") == blue.arn and deployment["Status"] not in ("SWITCHOVER_COMPLETED", "DELETING"):
                if plan.would_migrate():
                    plan.stop(
                        f"{blue.name} has an open blue/green deployment, and a migration would break its logical replication",
                        "Switch over first. To add the green database's id before that, pass\n"
                        "--keep-code --parameter-overrides MigrateInDeploy=false. Set that to true again afterwards",
                    )
                add_green(plan, describe(plan.aws, blue.kind, deployment["Target"]) if deployment.get("Target") else [])
    if len(split(plan["DatabaseResourceId"])) > MAX_RESOURCE_IDS:
        cause = f"DatabaseResourceId takes {MAX_RESOURCE_IDS} ids, but would be {plan['DatabaseResourceId']}"
        plan.stop(cause, f"List only those that are still in use: {overrides('DatabaseResourceId')}")


def add_green(plan: Plan, copies: list[Database]) -> None:
    if plan["DatabaseAuth"] != "iam":
        return
    if not copies:
        plan.notes.append("The blue/green deployment has no green database yet. Run this command again before you switch over")
    for green in copies:
        plan.parameters["DatabaseResourceId"] = merge(plan["DatabaseResourceId"], [green.resource_id])
        plan.facts.append(("Blue/green", f"the functions may also sign in to {green.name} ({green.resource_id})"))
        # A proxy may sign in to the database with passwords.
        if "prx-" not in plan["DatabaseResourceId"]:
            check_iam(plan, green)
