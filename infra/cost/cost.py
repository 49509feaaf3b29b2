#!/usr/bin/env python3
"""Dollars of the relay, from prices.json and a few figures of its own.
It writes the tables of docs/concepts/cost.md.
It also writes the README's prices, and the figures that the deploy command shows.

    infra/cost/cost.py            write them
    infra/cost/cost.py --check    fail if a page has others
"""

import json
import math
import pathlib
import re
import sys

HERE = pathlib.Path(__file__).parent
PAGE = HERE.parent.parent / "docs/concepts/cost.md"
METRICS = HERE.parent.parent / "docs/reference/metrics.md"
PERFORMANCE = HERE.parent.parent / "docs/concepts/performance.md"
README = HERE.parent.parent / "README.md"
TEMPLATE = HERE.parent / "template.yaml"
DEPLOY_PRICES = HERE.parent / "outbox_deploy" / "prices.json"
BEGIN, END = "<!-- Written by infra/cost/cost.py. -->\n", "<!-- End of what it writes. -->\n"
PRICE = json.loads((HERE / "prices.json").read_text())

MONTH = 730 * 3600
MILLION = 1e6


def measured_microseconds_of_a_message() -> int:
    """The relay's CPU time, from the table that `make bench` writes."""
    _, section = PERFORMANCE.read_text().split("## Throughput when the CPU is the limit")
    row = next(line for line in section.splitlines() if line.startswith("|Relay|"))
    return int(row.split("|")[3])


CPU_SECONDS_OF_A_MESSAGE = measured_microseconds_of_a_message() / MILLION
# Assumed for a run that finds nothing.
SECONDS_OF_AN_IDLE_RUN = 0.2
# AWS: a function has one whole CPU at 1,769 MB.
GB_OF_A_CPU = 1769 / 1024
# A request of ten small messages and its answer; a line of the log and of metrics for each run.
BYTES_OF_A_MESSAGE = 700
LOG_BYTES_OF_A_RUN = 2_000
# Alarms of the template. WakeUp with a slow timer adds two and leaves out one. Sources adds two.
ALARMS = 12
ALARMS_WITH_WAKES = 13

# The purge writes its runs, failures, duration and purged messages. CloudWatch bills a metric for each hour with data.
PURGE_METRICS = 4

# Each type of resource in the template is either in the tables or free.
PRICED = {"CloudWatch::Alarm", "CloudWatch::Dashboard", "Lambda::EventSourceMapping", "Logs::LogGroup", "Serverless::Function", "SQS::Queue"}
FREE = {"EC2::SecurityGroup", "IAM::ManagedPolicy", "IAM::Role", "Lambda::Alias", "Scheduler::ScheduleGroup", "SQS::QueuePolicy"}
# The function that starts the migration runs only during a deploy.
FREE |= {"Lambda::EventInvokeConfig", "Lambda::Function"}

# Of the template's mapping Run: each run stays until the next one has started.
LINGER_SECONDS = 62

HOUR = 3600
# Assumed for a woken run, which finds its connections open.
SECONDS_OF_A_WOKEN_RUN = 0.05
# Lambda keeps up to five long polls of 20 seconds open on the wake queue, and SQS bills each.
IDLE_POLLS = 5 * MONTH / 20
# With WakeUp, counts of 0 are not written. That leaves runs, duration and two ages, and with traffic claimed and published.
IDLE_METRICS, TRAFFIC_METRICS = 4, 2
# Aurora Serverless at its smallest. After each run it stays awake to resume, for our idle limit, and for its shortest pause delay.
AURORA_ACU = 0.5
AURORA_AWAKE_SECONDS = 15 + 60 + 300

# These metrics are written, and so billed, only when something fails or is paused.
ONLY_ON_FAILURE = [
    "`outbox.wake.failed`",
    "`outbox.sources.unvisited`",
    "`outbox.sources.invalid`",
    "`outbox.overtaken.messages`",
    "`outbox.expired.messages`",
    "`outbox.paused.age`",
    "`outbox.unpaused.breakers`",
]

RATES = [1, 100, 1_000, 10_000]

# Assumed for a visit to a source, for each connection that it opens: one if the source is idle, and otherwise two.
WAIT_OF_A_CONNECTION, CPU_OF_A_CONNECTION = 0.05, 0.0025
# Eight requests of ten messages at once, each answered in 20 ms.
WAIT_OF_A_MESSAGE = 0.02 / 80
LOG_BYTES_OF_A_TURN = 400
# Of shared/outbox-function/src/limits.rs and shared/outbox-sources.
SOURCES_OF_A_SLICE, SECONDS_OF_A_SLICE, IDLE_VISITS_AT_ONCE = 1_000, 20, 4


def relay_metrics():
    """How many metrics a relay with one destination writes, by the table of docs/reference/metrics.md."""
    rows = [line.split("|") for line in METRICS.read_text().splitlines() if line.startswith("|`outbox.")]
    rows = [row for row in rows if row[1] not in ONLY_ON_FAILURE]
    of_relay = [dimensions for _, _, _, dimensions, written_by, *_ in rows if "relay" in written_by]
    return sum(len(dimensions.split(";")) for dimensions in of_relay)


def run_seconds(rate, every, linger, memory_gb):
    """How long a run lasts: what came since the last one, and then the time that it lingers."""
    work = rate * every * CPU_SECONDS_OF_A_MESSAGE / min(1, memory_gb / GB_OF_A_CPU)
    return max(SECONDS_OF_AN_IDLE_RUN + work, linger)


def fill(rate, every, linger, poll=0.2):
    """Messages of a request: ten, unless fewer are there when the relay looks."""
    waiting = rate * (poll if linger else every)
    return min(10, max(1, waiting))


def purge_month(every: int) -> float:
    """Dollars for the purge's metrics and its runs, counted as runs that find nothing."""
    run = (PRICE["lambda_million_requests"] + PRICE["scheduler_million_invocations"]) / MILLION
    run += SECONDS_OF_AN_IDLE_RUN * 0.125 * PRICE["lambda_gb_second_arm64"] + LOG_BYTES_OF_A_RUN / 1e9 * PRICE["logs_gb"]
    return MONTH / every * run + PURGE_METRICS * PRICE["metric_month"] * HOUR / every


def parts(rate, every=60, linger=0, memory_gb=0.25, batch=None, network="none", target="sqs", dashboard=True):
    """Dollars a month by what they are for."""
    runs = MONTH / every
    messages = rate * MONTH
    requests = messages / (batch or fill(rate, every, linger)) if rate else 0
    if target == "bus":
        sending = messages / MILLION * PRICE["eventbridge_million_events"]
    else:
        sending = requests / MILLION * PRICE[f"{target}_million_requests"]
    gb_seconds = runs * run_seconds(rate, every, linger, memory_gb) * memory_gb
    sent_gb = messages * BYTES_OF_A_MESSAGE / 1e9
    per_network = {
        "none": 0,
        "endpoint": 2 * PRICE["interface_endpoint_month"] + sent_gb * PRICE["interface_endpoint_gb"],
        "nat": PRICE["nat_gateway_month"] + PRICE["public_ipv4_month"] + sent_gb * PRICE["nat_gateway_gb"],
    }
    return {
        "Lambda": gb_seconds * PRICE["lambda_gb_second_arm64"] + runs / MILLION * PRICE["lambda_million_requests"],
        "Scheduler": runs / MILLION * PRICE["scheduler_million_invocations"],
        "SQS": sending,
        "Logs": runs * LOG_BYTES_OF_A_RUN / 1e9 * PRICE["logs_gb"],
        "Metrics and alarms": relay_metrics() * PRICE["metric_month"] + ALARMS * PRICE["alarm_month"],
        "Dashboard": PRICE["dashboard_month"] if dashboard else 0,
        "Purge": purge_month(HOUR),
        "Network": per_network[network],
    }


def month(rate, **settings):
    return sum(parts(rate, **settings).values())


def million(rate, **settings):
    return month(rate, **settings) / (rate * MONTH) * MILLION


def million_wakes(memory_gb: float = 0.25) -> float:
    """Dollars if no wakes share a batch: each is sent, received and deleted, and has its own run and log lines."""
    compute = MILLION * SECONDS_OF_A_WOKEN_RUN * memory_gb * PRICE["lambda_gb_second_arm64"]
    logs = MILLION * LOG_BYTES_OF_A_RUN / 1e9 * PRICE["logs_gb"]
    return 3 * PRICE["sqs_million_requests"] + PRICE["lambda_million_requests"] + compute + logs


def idle_month_with_wakes(purge_every: int = HOUR, dashboard: bool = True) -> float:
    """Dollars with an hourly timer. CloudWatch bills a metric for each hour with data, so these count in full."""
    costs = parts(0, every=HOUR, dashboard=dashboard)
    costs["Purge"] = purge_month(purge_every)
    costs["Metrics and alarms"] = IDLE_METRICS * PRICE["metric_month"] + ALARMS_WITH_WAKES * PRICE["alarm_month"]
    costs["SQS"] = IDLE_POLLS / MILLION * PRICE["sqs_million_requests"]
    probes = MONTH / HOUR / MILLION * million_wakes()
    return sum(costs.values()) + probes


def month_with_wakes(rate: float) -> float:
    """Dollars with the default timer, if each message has its own commit and wake."""
    # Each further timer run also sends a probe, and the stack keeps one more alarm.
    idle = idle_month_with_wakes() + PRICE["alarm_month"] + 2 * (MONTH / 60 - MONTH / HOUR) / MILLION * million_wakes()
    if not rate:
        return idle
    return idle + TRAFFIC_METRICS * PRICE["metric_month"] + rate * MONTH / MILLION * (million_wakes() + PRICE["sqs_million_requests"])


# A month's dollars at a rate, in the order of the README's table.
SETUPS = {
    "the default timer": month,
    "`WakeUp`, with a wake for each message": month_with_wakes,
    "`Linger`": lambda rate: month(rate, linger=LINGER_SECONDS),
}


def break_even_rate() -> float:
    """Wakes per second at which lingering costs the same."""
    saved = month(0, linger=LINGER_SECONDS) - idle_month_with_wakes() - TRAFFIC_METRICS * PRICE["metric_month"]
    return saved / million_wakes() * MILLION / MONTH


def idle_aurora_month(runs_a_day: int) -> float:
    awake = min(1, runs_a_day * AURORA_AWAKE_SECONDS / (24 * HOUR))
    return awake * MONTH / HOUR * AURORA_ACU * PRICE["aurora_acu_hour"]


def visit_seconds(n_messages: float, memory_gb: float, n_at_once: int) -> float:
    """A visit's share of its invocation's time. Waiting and computing are added up, although they overlap."""
    n_connections = 2 if n_messages else 1
    cpu = n_connections * CPU_OF_A_CONNECTION + n_messages * CPU_SECONDS_OF_A_MESSAGE
    return visit_wait(n_messages) / n_at_once + cpu / min(1, memory_gb / GB_OF_A_CPU)


def visit_wait(n_messages: float) -> float:
    return (2 if n_messages else 1) * WAIT_OF_A_CONNECTION + n_messages * WAIT_OF_A_MESSAGE


def n_slices(n_sources: int, seconds: float) -> int:
    """The invocations of a sweep that takes this long."""
    return math.ceil(max(n_sources / SOURCES_OF_A_SLICE, seconds / SECONDS_OF_A_SLICE))


def idle_month_with_sources(n_sources: int, every: int) -> float:
    """Dollars with WakeUp. The purge visits every source too, once an hour."""
    sweep = n_sources * visit_seconds(0, 0.25, IDLE_VISITS_AT_ONCE)
    purge = n_sources * visit_seconds(0, 0.125, IDLE_VISITS_AT_ONCE)
    compute = (MONTH / every * sweep * 0.25 + MONTH / HOUR * purge * 0.125) * PRICE["lambda_gb_second_arm64"]
    # Each further slice is a wake. So is the probe of each further timer run.
    n_runs = MONTH / every * (n_slices(n_sources, sweep) - 1) + 2 * (MONTH / every - MONTH / HOUR)
    alarms = (2 if every == HOUR else 3) * PRICE["alarm_month"]
    return idle_month_with_wakes() + alarms + compute + n_runs / MILLION * million_wakes()


def million_wakes_of_sources() -> float:
    """Like million_wakes, but each run opens its connections."""
    longer = visit_seconds(1, 0.25, 1) - SECONDS_OF_A_WOKEN_RUN
    logs = LOG_BYTES_OF_A_TURN / 1e9 * PRICE["logs_gb"]
    return million_wakes() + MILLION * (longer * 0.25 * PRICE["lambda_gb_second_arm64"] + logs)


def dollars(value):
    return f"${value:,.2f}" if value >= 0.1 else f"${value:.3f}"


def table(head, rows):
    lines = ["|" + "|".join(head) + "|", "|---" + "|---:" * (len(head) - 1) + "|"]
    return "\n".join(lines + ["|" + "|".join(row) + "|" for row in rows]) + "\n"


def tables():
    names = list(parts(1))
    by_rate = [
        [f"{rate:,}"] + [dollars(value) for value in parts(rate).values()] + [dollars(month(rate)), dollars(million(rate))]
        for rate in RATES
    ]
    settings = [
        ("defaults (every minute, 256 MB)", {}),
        ("no dashboard, or a free one", {"dashboard": False}),
        ("lingering (`Linger`)", {"linger": LINGER_SECONDS}),
        ("every 5 minutes", {"every": 300}),
        ("1,024 MB", {"memory_gb": 1}),
        ("lingering, 512 MB", {"linger": LINGER_SECONDS, "memory_gb": 0.5}),
        ("one message per request", {"batch": 1}),
        ("a standard SNS topic", {"target": "sns"}),
        ("a Classic EventBridge bus", {"target": "bus"}),
        ("an interface endpoint in two zones", {"network": "endpoint"}),
        ("a dedicated NAT gateway", {"network": "nat"}),
    ]
    by_setting = [
        [name, dollars(month(0, **how))] + [dollars(million(rate, **how)) for rate in RATES] for name, how in settings
    ]
    idle = [
        ["defaults", dollars(month(0)), dollars(month(0, dashboard=False)), dollars(idle_aurora_month(24 * 60))],
        # The 25th run of a day is the purge.
        [
            "`WakeUp`, `DatabasePauses`, hourly timer",
            dollars(idle_month_with_wakes(24 * HOUR)),
            dollars(idle_month_with_wakes(24 * HOUR, dashboard=False)),
            f"at least {dollars(idle_aurora_month(25))}",
        ],
    ]
    by_setup = [[name, *(dollars(month_at(rate)) for rate in (0, 1, 5, 20))] for name, month_at in SETUPS.items()]
    sources_break_even = month(0, linger=LINGER_SECONDS) / million_wakes_of_sources() * MILLION / MONTH
    sources = [[f"{n:,}", *(dollars(idle_month_with_sources(n, every)) for every in (60, HOUR))] for n in (30, 1_000, 10_000)]
    return "\n".join(
        [
            f"Prices are for {PRICE['region']} on {PRICE['read_on']} (`infra/cost/prices.json`), without free tiers.\n",
            table(["a month with", "idle", "1 message/s", "5/s", "20/s"], by_setup),
            "With the default timer, a month consists of these parts:\n",
            table(["messages/s", *names, "a month", "a million messages"], by_rate),
            "This is the cost of an idle month, and of a million messages at each rate:\n",
            table(["setup", "idle month", *[f"{rate:,}/s" for rate in RATES]], by_setting),
            f"A million wakes cost {dollars(million_wakes())}, logs included."
            f" Lingering is cheaper above {break_even_rate():.1f} wakes a second.\n",
            table(["idle month", "stack", "without the dashboard", f"Aurora Serverless, {AURORA_ACU} ACU"], idle),
            "This is an idle month of one stack with `WakeUp` and many [sources](../many-outboxes/sources.md):\n",
            table(["sources", "timer every minute", "hourly timer"], sources),
            f"With sources, a million wakes cost {dollars(million_wakes_of_sources())}."
            f" Above {sources_break_even:.1f} wakes a second, a source is cheaper in its own stack with `Linger`.\n",
        ]
    )


def readme_with_prices() -> str:
    """The README's table has a row for each of SETUPS, and ends in two prices."""
    text = README.read_text()
    rows = [line for line in text.splitlines() if line.startswith("|") and "$" in line]
    for row, month_at in zip(rows, SETUPS.values(), strict=True):
        text = text.replace(row, f"{row.split('$')[0]}{dollars(month_at(0))}|{dollars(month_at(5))}|")
    return text


def deploy_prices() -> str:
    """Dollars for the parts of an idle month."""
    hourly = idle_month_with_wakes(dashboard=False)
    lingering = MONTH / 60 * (LINGER_SECONDS - SECONDS_OF_AN_IDLE_RUN)
    costs = {
        "timer": month(0, dashboard=False),
        "wakes": month_with_wakes(0) - PRICE["dashboard_month"],
        "wakes_hourly": hourly,
        "database_pauses": idle_month_with_wakes(24 * HOUR, dashboard=False),
        "linger_gb_arm64": lingering * PRICE["lambda_gb_second_arm64"],
        "linger_gb_x86_64": lingering * PRICE["lambda_gb_second_x86_64"],
        "dashboard": PRICE["dashboard_month"],
        "endpoint_zone": PRICE["interface_endpoint_month"],
        "secret": PRICE["secret_month"],
    }
    origin = {name: PRICE[name] for name in ("region", "read_on")}
    return json.dumps(origin | {name: round(cost, 2) for name, cost in costs.items()}, indent=2) + "\n"


def check_template() -> None:
    types = re.findall(r"^    Type: AWS::(\S+)$", TEMPLATE.read_text(), re.MULTILINE)
    if unknown := set(types) - PRICED - FREE:
        sys.exit(f"infra/cost/cost.py has no price for {', '.join(sorted(unknown))}")
    if types.count("CloudWatch::Alarm") != ALARMS_WITH_WAKES + 3:
        sys.exit("infra/cost/cost.py counts other alarms than the template has")


def write(page: pathlib.Path, figures: str) -> None:
    text = page.read_text()
    before, rest = text.split(BEGIN)
    _, after = rest.split(END)
    update(page, f"{before}{BEGIN}\n{figures}\n{END}{after}")


def update(page: pathlib.Path, written: str) -> None:
    if sys.argv[1:] == ["--check"]:
        if written != page.read_text():
            sys.exit(f"{page.parent.name}/{page.name} has other figures than infra/cost/cost.py computes: run it")
    else:
        page.write_text(written)


def main():
    check_template()
    write(PAGE, tables())
    update(README, readme_with_prices())
    update(DEPLOY_PRICES, deploy_prices())


main()
