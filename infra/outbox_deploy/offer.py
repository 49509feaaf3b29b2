"""Offers the named setups to a new stack, and says what the chosen one means."""

from . import price, terminal
from .cost_model import MB_OF_A_CPU, MEASURED_IN, USUAL_RATE, StackModel
from .named_setups import MB_FOR_LARGE_MESSAGES, SETUPS, TIMING, name_of, needed_mb, switch
from .plan import Plan
from .template import has_archive


def parameters_for(plan: Plan, name: str) -> dict[str, str]:
    """--parameter-overrides wins over a setup."""
    changes = switch(name, plan.values, plan.defaults, chosen_mb(plan))
    # A period for the old schedule would make the alarms ring falsely, or late.
    if "Schedule" in changes and "Schedule" not in plan.by_hand:
        changes["AlarmPeriodSeconds"] = plan.defaults["AlarmPeriodSeconds"]
    return {parameter: value for parameter, value in changes.items() if parameter not in plan.by_hand}


def chosen_mb(plan: Plan) -> int:
    """A stack's size counts as chosen, unless it is the default and the stack's file shows that nobody asked for it."""
    deployed = plan.stack.live_parameters.get("MemorySize", "0")
    is_default = deployed == plan.defaults["MemorySize"] and name_of(plan.deployed, plan.defaults) != "fast"
    is_unasked = is_default and "DatabaseHost" in plan.in_file and "MemorySize" not in plan.in_file
    return max(int(plan.parameters.get("MemorySize", 0)), 0 if is_unasked else int(deployed))


def is_open(plan: Plan) -> bool:
    """A user who has set when the relay runs has already chosen."""
    return plan.may_ask and not (plan.stack.is_live or plan.obstacles or plan.parameters.keys() & TIMING)


def ask(plan: Plan) -> str:
    names = [name for name in SETUPS if not (name == "fast" and plan["Sources"])]
    recommended, reason = recommendation(plan)
    print("\nSetups")
    for name in names:
        model = StackModel(plan.values | parameters_for(plan, name))
        cost = f"${model.month(0):.2f} a month while idle, and {model.in_dollars(USUAL_RATE)} at {USUAL_RATE} messages a second"
        print(f"  {name:<10}{SETUPS[name].about}.")
        for line in (speed(plan, model), cost, *limits(model), *price.of_database(plan, model)):
            print(f"{'':12}{line}.")
    print(f"  Latencies and rates come from {MEASURED_IN}, not from AWS.")
    print("  The plan adds any VPC endpoints and secrets. You can switch later with --setup.")
    print(f"\nRecommended: {recommended}, because {reason}.")
    return terminal.choose("Which setup?", names, recommended)


def recommendation(plan: Plan) -> tuple[str, str]:
    if plan.pausing_provider:
        return "pausing", f"the others keep {plan.pausing_provider} awake. If your application does that anyway, choose another"
    if plan["Sources"]:
        return "cheapest", "fast doesn't work with Sources"
    return "fast", "it sends at once, and needs no change to your application"


def speed(plan: Plan, model: StackModel) -> str:
    is_pooled = plan.is_behind_proxy or plan["MigrationSessionPooler"] == "true"
    latency = model.latency(shares_sessions=is_pooled and plan["SessionPooler"] != "true")
    return f"Until the request reaches SQS: {latency}. About {model.capacity:,.0f} messages a second"


def limits(model: StackModel) -> list[str]:
    lines = []
    if model.mb < MB_FOR_LARGE_MESSAGES:
        lines.append(f"Messages may have up to 1 MiB. Larger ones need MemorySize={MB_FOR_LARGE_MESSAGES}")
    if model.linger_seconds and model.values["Doorbell"] == "true":
        lines.append("Commits that enqueue use NOTIFY, and can wait for others that do. Doorbell=false turns that off")
    if model.values["DatabasePauses"] == "true":
        lines.append("Your application must send a wake after each commit, or messages wait for the schedule (docs/deploying/wake-ups.md)")
    return lines


def describe(plan: Plan, asked_for: str | None) -> None:
    name = name_of(plan.values, plan.defaults)
    check_memory(plan, name, asked_for)
    model = StackModel(plan.values)
    check_purge_memory(plan, model.purge_mb)
    title = name or (f"{asked_for}, with your changes" if asked_for else "none named (see --setup)")
    plan.facts.append(("Setup", f"{title}. {speed(plan, model)}"))
    plan.facts.append(("Figures", f"from {MEASURED_IN}, not from AWS"))
    if plan.changes(*TIMING, "DatabaseHost"):
        plan.notes += price.of_database(plan, model)
    if asked_for and plan.changes(*TIMING, "MemorySize"):
        plan.notes += limits(model)

    wants_dashboard = plan.by_hand.get("Dashboard") == "on" or (plan.stack.is_live and StackModel(plan.deployed).has_dashboard)
    if wants_dashboard and plan["Dashboard"] == "on" and not model.has_dashboard:
        plan.notes.append(
            "With lean metrics the stack has no dashboard, and alarms of your own may lose their data. "
            "To keep both, add --parameter-overrides Metrics=all"
        )


def check_memory(plan: Plan, name: str | None, asked_for: str | None) -> None:
    mb, needed = int(plan["MemorySize"]), needed_mb(plan.values)
    is_given = "MemorySize" in plan.by_hand
    if mb < needed and name and not (is_given or needed_mb(plan.deployed)):
        plan.parameters["MemorySize"] = str(needed)
    elif mb < needed:
        plan.notes.append(f"A destination takes large messages. Those over 1 MiB need --parameter-overrides MemorySize={needed}")
    elif asked_for and not is_given and mb > (least := max(needed, int(SETUPS[asked_for].parameters.get("MemorySize", mb)))):
        plan.notes.append(f"MemorySize stays at {mb}. For the lowest price, add --parameter-overrides MemorySize={least}")


def check_purge_memory(plan: Plan, mb: int) -> None:
    if has_archive(plan.values) and mb < MB_OF_A_CPU:
        plan.notes.append(
            f"The purge has only {mb} MB to compress the archive, so it may fall behind. "
            f"For a whole CPU, add --parameter-overrides PurgeMemorySize={MB_OF_A_CPU}"
        )
