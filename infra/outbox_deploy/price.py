"""Prints the plan's price, with its assumptions."""

import math

from .common import Json
from .cost_model import HOUR, MONTH, PRICES, USUAL_RATE, StackModel, interval
from .plan import Plan
from .providers import is_supabase
from .template import has_archive


def show(plan: Plan) -> None:
    model = model_of(plan, plan.values, list(plan.setup.resources.values()))
    total = f"Price: about ${model.month(0):.2f} a month while idle, and {model.in_dollars(USUAL_RATE)} at {USUAL_RATE} messages a second"
    if plan.stack.is_live:
        old = model_of(plan, plan.deployed, [one for name, one in plan.setup.resources.items() if name not in plan.setup.added])
        before, after = (f"{one.in_dollars(0)} and {one.in_dollars(USUAL_RATE)}" for one in (old, model))
        # The destinations in an earlier file are not counted.
        comparison = "" if plan.changes("DestinationsFile", "Layers") else ", as before" if before == after else f". Before: {before}"
        print(f"\n{total}{comparison}\n")
        return

    print(f"\n{total}")
    for name, dollars in model.parts(0).items():
        if dollars:
            print(f"  {f'${dollars:.2f}':>7}  {name}")
    print(f"  These are the prices of {PRICES['region']} on {PRICES['read_on']}, without free tiers (docs/reference/cost.md).")
    print(f"  Assumed: {'; '.join(assumptions(plan, model))}.")
    print(f"  Not included: {'; '.join(left_out(plan))}.\n")


def model_of(plan: Plan, values: dict[str, str], resources: list[Json]) -> StackModel:
    return StackModel(
        values,
        n_secrets=sum(one["Type"] == "AWS::SecretsManager::Secret" for one in resources),
        n_endpoint_zones=sum(len(one["Properties"].get("SubnetIds", [])) for one in resources if one["Type"] == "AWS::EC2::VPCEndpoint"),
        n_destinations=plan.n_destinations_in_file,
    )


def assumptions(plan: Plan, model: StackModel) -> list[str]:
    applies = {
        f"{model.n_destinations} healthy destination{'s' if model.n_destinations > 1 else ''}": True,
        "small messages to one standard queue": True,
        "run times from a model of Lambda": True,
        "a wake for each message": model.has_wakes,
        "a run every minute": not interval(plan["Schedule"]),
        "a purge every hour": not interval(plan["PurgeSchedule"]),
    }
    return [text for text, is_so in applies.items() if is_so]


def left_out(plan: Plan) -> list[str]:
    applies = {
        f"{plan.pausing_provider}, as noted above" if plan.pausing_provider else "the database": True,
        "data transfer": True,
        "stored logs and code": True,
        "NAT, endpoints and secrets that you already have": plan["SubnetIds"],
        "the visits to each source": plan["Sources"],
        "messages in S3": has_archive(plan.values) or plan["ClaimCheckLocation"],
        "KMS requests": any(value for name, value in plan.values.items() if "KmsKey" in name),
        "X-Ray": plan["TracingMode"] == "Active",
    }
    return [text for text, is_so in applies.items() if is_so]


def of_database(plan: Plan, model: StackModel) -> list[str]:
    """What the stack adds to the bill of a database that would otherwise pause."""
    lets_pause = model.values["DatabasePauses"] == "true"
    if lets_pause and is_supabase(plan["DatabaseHost"]):
        return ["DatabasePauses saves nothing on Supabase. It pauses only unused free projects, and no connection resumes them"]
    if not (provider := plan.pausing_provider):
        return []
    prices = PRICES["pausing"][provider]
    hour = prices["smallest_units"] * prices["unit_hour"]
    awake = f"keeps {provider} from scaling to zero. At its smallest size, that costs ${MONTH / HOUR * hour:.2f} a month"
    if lets_pause:
        idle = f"While idle, the schedules wake {provider} for ${model.awake_hours() * hour:.2f} a month"
        lines = [idle, f"A message every five minutes {awake}"]
    else:
        lines = [f"The relay {awake}. See --setup pausing"]
    if day := math.ceil(prices["free_unit_hours"] / prices["smallest_units"] / 24):
        lines.append(f"A free plan's compute hours then end on day {day}, and {provider} suspends the database, for your application too")
    return lines
