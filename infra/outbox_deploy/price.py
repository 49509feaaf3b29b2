"""Prints the plan's price, with its assumptions."""

import math

from .cost_model import HOUR, MONTH, PRICES, USUAL_RATE, StackModel, interval
from .plan import Plan


def show(plan: Plan) -> None:
    resources = plan.setup.resources.values()
    model = StackModel(
        plan.values,
        n_secrets=sum(one["Type"] == "AWS::SecretsManager::Secret" for one in resources),
        n_endpoint_zones=sum(len(one["Properties"].get("SubnetIds", [])) for one in resources if one["Type"] == "AWS::EC2::VPCEndpoint"),
        n_destinations=plan.n_destinations_in_file,
    )
    print(f"\nPrice: about ${model.month(0):.2f} a month while idle, and {model.in_dollars(USUAL_RATE)} at {USUAL_RATE} messages a second")
    for name, dollars in model.parts(0).items():
        if dollars:
            print(f"  {f'${dollars:.2f}':>7}  {name}")
    print(f"  These are the prices of {PRICES['region']} on {PRICES['read_on']}, without free tiers (docs/cost.md).")
    print(f"  Assumed: {'; '.join(assumptions(plan, model))}.")
    print(f"  Not included: {'; '.join(left_out(plan))}.\n")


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
        "messages in S3": plan["ArchiveLocation"] or plan["ClaimCheckLocation"],
        "KMS requests": any(value for name, value in plan.values.items() if "KmsKey" in name),
        "X-Ray": plan["TracingMode"] == "Active",
    }
    return [text for text, is_so in applies.items() if is_so]


def of_database(plan: Plan, model: StackModel) -> list[str]:
    """What the stack adds to the bill of a database that would otherwise pause."""
    if not (provider := plan.pausing_provider):
        return []
    prices, hours = PRICES["pausing"][provider], model.awake_hours()
    unit_hours = hours * prices["smallest_units"]
    cost = f"At its smallest size, that costs ${unit_hours * prices['unit_hour']:.2f} a month"
    if model.values["DatabasePauses"] == "true":
        lines = [f"The timers keep {provider} awake for {hours:.0f} hours. {cost}"]
    else:
        lines = [f"The relay keeps {provider} from scaling to zero. {cost}. --setup pausing avoids most of it"]
    if 0 < prices["free_unit_hours"] < unit_hours:
        day = math.ceil(prices["free_unit_hours"] / unit_hours * MONTH / HOUR / 24)
        lines.append(f"A free plan's compute hours end on day {day}. {provider} then suspends the database, for your application too")
    return lines
