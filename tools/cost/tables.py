"""The tables and sentences that cost.py puts into the pages."""

import math

from outbox_deploy.cost_model import BYTES_OF_A_MESSAGE, MB_OF_A_CPU, MEASURED_IN, MILLION, MONTH, PRICES, USUAL_RATE, StackModel
from outbox_deploy.named_setups import SETUPS

RATES = [0, 1, USUAL_RATE, 20, 100, 1_000, 4_000]
FAST = SETUPS["fast"].parameters
MODELS = {name: StackModel(setup.parameters) for name, setup in SETUPS.items()}
# Without NAT, the deploy command adds endpoints for SQS and Secrets Manager, each in two zones. With a URL, it stores three passwords.
ENDPOINT_ZONES, SECRETS = 4, 3

# Assumed for a visit to an idle source, which opens one connection.
WAIT_OF_A_VISIT, CPU_OF_A_VISIT = 0.05, 0.0025
# Of functions/relay/src/limits.rs and shared/outbox-sources.
SOURCES_OF_A_SLICE, SECONDS_OF_A_SLICE, IDLE_VISITS_AT_ONCE = 1_000, 20, 4


def dollars(value: float) -> str:
    return f"${value:,.2f}"


def table(head: list[str], rows: list[list[str]], n_texts: int = 1) -> str:
    alignment = ["---"] * n_texts + ["---:"] * (len(head) - n_texts)
    return "".join(f"|{'|'.join(row)}|\n" for row in [head, alignment, *rows])


def for_readme() -> str:
    fast = MODELS["fast"]
    endpoints = StackModel(FAST, n_endpoint_zones=ENDPOINT_ZONES).parts(0)["VPC endpoints"]
    return (
        f"With `fast`, the stack costs about ${fast.month(0):,.0f} a month when idle, and ${fast.month(USUAL_RATE):,.0f} at"
        f" {USUAL_RATE} messages a second, with its alarms.\n"
        f"If your VPC has no NAT, add ${endpoints:,.0f} for two endpoints.\n"
        f"In {MEASURED_IN}, a message reaches SQS about {fast.latency()} after its enqueue under light traffic.\n"
        f"The smallest function clears a backlog at about {fast.capacity:,.0f} small messages a second.\n"
        "Neither figure is from AWS, and both may be several times worse there.\n"
        "On AWS, [a late timer](docs/deploying/deploy.md#which-setup) can also delay messages by up to a minute.\n"
    )


def by_setup() -> str:
    head = ["`--setup`", "Until the request reaches SQS", "Messages a second", "An idle month", f"A month at {USUAL_RATE} a second"]
    rows = [
        [f"`{name}`: {SETUPS[name].about}", model.latency(), f"{model.capacity:,.0f}", model.in_dollars(0), model.in_dollars(USUAL_RATE)]
        for name, model in MODELS.items()
    ]
    extra = StackModel(FAST, n_endpoint_zones=ENDPOINT_ZONES, n_secrets=SECRETS).parts(0)
    return (
        f"{table(head, rows, n_texts=2)}\nA VPC without NAT adds {dollars(extra['VPC endpoints'])} for two endpoints."
        f" Neon or Supabase adds {dollars(extra['secrets'])} for three secrets.\n"
    )


def parameters_of_setups() -> str:
    def for_shell(parameters: dict[str, str]) -> str:
        return " ".join(f'{name}="{value}"' if " " in value else f"{name}={value}" for name, value in parameters.items())

    rows = [[f"`{name}`", setup.about, f"`{for_shell(setup.parameters)}`"] for name, setup in SETUPS.items()]
    return table(["`--setup`", "How it works", "Its parameters"], rows, n_texts=3)


def memory_sizes() -> str:
    models = [StackModel(FAST | {"MemorySize": str(mb)}) for mb in (128, 256, 512, 1024, MB_OF_A_CPU)]
    rows = [
        ["Messages a second", *(f"{model.capacity:,.0f}" for model in models)],
        ["An idle month with `fast`", *(model.in_dollars(0) for model in models)],
    ]
    return table(["`MemorySize`", *(str(model.mb) for model in models)], rows)


def for_cost_page() -> str:
    with_sources = StackModel({}).wake("Woken after a minute: billed ms")
    return "\n".join(
        [
            f"Prices are for {PRICES['region']} on {PRICES['read_on']} (`tools/cost/prices.json`), without free tiers.\n",
            "## Setups\n",
            by_setup(),
            "## By message rate\n",
            by_rate(),
            "## When idle\n",
            idle_parts(),
            "This is an idle month of one stack with `WakeUp`, lean metrics and many [sources](../many-outboxes/sources.md):\n",
            by_sources(),
            f"A million wakes cost {dollars(MILLION * StackModel({}).wake())}, or {dollars(MILLION * with_sources)} with sources.\n",
        ]
    )


def by_rate() -> str:
    fast = MODELS["fast"]
    models = {
        "`fast`, which sets `Linger`": fast,
        "`cheapest`": MODELS["cheapest"],
        "`pausing`": MODELS["pausing"],
        "the template's defaults": StackModel({}),
        "the defaults and ten destinations": StackModel({}, n_destinations=10),
        f"`fast` at {MB_OF_A_CPU:,} MB": StackModel(FAST | {"MemorySize": str(MB_OF_A_CPU)}),
        "`fast` with all metrics and the dashboard": StackModel(FAST | {"Metrics": "all"}),
        "`fast` with three secrets": StackModel(FAST, n_secrets=SECRETS),
        "`fast` with two VPC endpoints": StackModel(FAST, n_endpoint_zones=ENDPOINT_ZONES),
    }
    rows = [[name, *map(model.in_dollars, RATES)] for name, model in models.items()]
    rows += [[f"`fast` {name}", *(fast.in_dollars(rate, extras(fast, rate)[name]) for rate in RATES)] for name in extras(fast, 0)]
    return table(["a month with", *(f"{rate:,}/s" if rate else "idle" for rate in RATES)], rows)


def extras(model: StackModel, rate: float) -> dict[str, float]:
    to_queue, sent_gb = model.parts(rate)["requests"], rate * MONTH * BYTES_OF_A_MESSAGE / 1e9
    return {
        "with its own NAT gateway": PRICES["nat_gateway_month"] + PRICES["public_ipv4_month"] + sent_gb * PRICES["nat_gateway_gb"],
        "to a standard SNS topic": model.requests(rate) * MONTH / MILLION * PRICES["sns_million_requests"] - to_queue,
        "to a Classic EventBridge bus": rate * MONTH / MILLION * PRICES["eventbridge_million_events"] - to_queue,
    }


def idle_parts() -> str:
    models = [*MODELS.values(), StackModel({})]
    parts = [model.parts(0) for model in models]
    rows = [[name, *(dollars(one[name]) for one in parts)] for name in parts[0] if any(one[name] for one in parts)]
    for provider, prices in PRICES["pausing"].items():
        hour = prices["smallest_units"] * prices["unit_hour"]
        rows.append([f"on top, keeping {provider} awake", *(dollars(model.awake_hours() * hour) for model in models)])
    return table(["an idle month's parts", *(f"`{name}`" for name in MODELS), "the defaults"], rows)


def by_sources() -> str:
    schedules = ("rate(1 minute)", "rate(1 hour)")
    rows = [[f"{n:,}", *(dollars(idle_month_with_sources(n, schedule)) for schedule in schedules)] for n in (30, 1_000, 10_000)]
    return table(["sources", "a run every minute", "a run every hour"], rows)


def idle_month_with_sources(n_sources: int, schedule: str) -> float:
    """The purge visits every source too. Each further slice of the relay's sweep is a wake."""
    model = StackModel({"Sources": "TABLE tenant", "WakeUp": "true", "Metrics": "lean", "Schedule": schedule})

    def sweep_seconds(mb: int) -> float:
        return n_sources * (WAIT_OF_A_VISIT / IDLE_VISITS_AT_ONCE + CPU_OF_A_VISIT * MB_OF_A_CPU / mb)

    n_slices = math.ceil(max(n_sources / SOURCES_OF_A_SLICE, sweep_seconds(model.mb) / SECONDS_OF_A_SLICE))
    sweep = model.compute(sweep_seconds(model.mb), model.mb) + (n_slices - 1) * model.wake()
    purge = model.compute(sweep_seconds(model.purge_mb), model.purge_mb)
    return model.month(0) + MONTH / model.interval * sweep + MONTH / model.purge_interval * purge
