"""What a stack costs and can do, for the plan and for the manual. A rate is in messages a second, and a cost in dollars a month.

tools/cost/cost.py writes prices.json, from the providers' prices and the function's benchmark. tests/it/function/cost.rs compares the
metrics and requests here with those of the real functions.
"""

import json
import re
from itertools import pairwise
from pathlib import Path

from .destinations import read_destinations
from .environment import evaluate, variables
from .template import expanded

PRICES = json.loads(Path(__file__).with_name("prices.json").read_bytes())

HOUR = 3600
MONTH = 730 * HOUR
MILLION = 1e6
USUAL_RATE = 5
# AWS: a function has one whole CPU at this size.
MB_OF_A_CPU = 1769
# In the benchmark, a larger function competes with Postgres for the test machine.
LARGEST_MB_LIMITED_BY_ITS_CPU = 256
# Where the latencies and rates come from.
MEASURED_IN = f"a model of Lambda on a {'slow ' if PRICES['is_measured_on_slow_machine'] else ''}test machine"

MESSAGES_OF_A_REQUEST = 10
DEFAULT_CONCURRENCY = 64
# How long SQS takes to answer in the benchmark.
SECONDS_OF_A_REQUEST = 0.02
# A run stops sending this long before its timeout.
MARGIN_SECONDS = 3
# Only the destinations with the oldest messages get a metric.
MAX_DESTINATION_METRICS = 50
# Lambda keeps five long polls of 20 seconds open on the wake queue, and SQS bills each.
IDLE_POLLS = 5 * MONTH / 20

# Assumed: one producer process, which merges further wakes.
MAX_WAKES_A_SECOND = 20
# Assumed: a run's log and metric lines, with Lambda's own.
LOG_BYTES_OF_A_RUN = 2_000
# Assumed: a small message's share of a request and its answer.
BYTES_OF_A_MESSAGE = 700
# Assumed: after a run, a database stays awake to resume, for our idle limit, and for its shortest delay before a pause.
AWAKE_SECONDS = 15 + 60 + 300


def interpolate(points: dict[float, float], x: float, slope_beyond: float = 0) -> float:
    for (x0, y0), (x1, y1) in pairwise(sorted(points.items())):
        if x <= x1:
            return y0 + (y1 - y0) * (x - x0) / (x1 - x0)
    return points[max(points)] + (x - max(points)) * slope_beyond


def measured(label: str, mb: int) -> float:
    """A row of the benchmark's table, at any memory size."""
    return interpolate({float(size): value for size, value in PRICES["measured"][label].items()}, mb)


def backlog_rate(mb: int, concurrency: int) -> float:
    """A larger function gets more CPU, of which the relay's one thread can use at most one. Its parallel requests are a limit too."""
    base = min(mb, LARGEST_MB_LIMITED_BY_ITS_CPU)
    by_cpu = measured("Backlog: messages a second", base) * min(mb, MB_OF_A_CPU) / base
    return min(by_cpu, concurrency * MESSAGES_OF_A_REQUEST / SECONDS_OF_A_REQUEST)


def interval(schedule: str) -> int | None:
    """The seconds of a rate expression."""
    rate = re.fullmatch(r"rate\(\s*([1-9]\d*) +(minute|hour|day)s?\s*\)", schedule)
    return int(rate[1]) * {"minute": 60, "hour": HOUR, "day": 24 * HOUR}[rate[2]] if rate else None


class StackModel:
    def __init__(self, parameters: dict[str, str], *, n_secrets: int = 0, n_endpoint_zones: int = 0, n_destinations: int = 0) -> None:
        defaults = {name: str(one.get("Default", "")) for name, one in expanded()["Parameters"].items()}
        self.values = values = defaults | parameters
        self.n_secrets, self.n_endpoint_zones = n_secrets, n_endpoint_zones
        self.n_destinations = len(read_destinations(values["Destinations"])) if values["Destinations"] else n_destinations or 1
        self.mb = int(values["MemorySize"])
        self.purge_mb = int(evaluate(expanded()["Resources"]["PurgeFunction"]["Properties"]["MemorySize"], values))
        self.is_lean, self.has_wakes, self.has_dashboard = map(self.holds, ("HasLeanMetrics", "WakesUp", "HasDashboard"))
        self.linger_seconds = self.setting("OUTBOX_LINGER_SECONDS")
        self.interval = interval(values["Schedule"]) or 60
        self.purge_interval = 24 * HOUR if self.holds("PurgesDaily") else interval(values["PurgeSchedule"]) or HOUR
        self.backlog_rate = backlog_rate(self.mb, int(values["Concurrency"] or DEFAULT_CONCURRENCY))

    def holds(self, condition: str) -> bool:
        return evaluate({"Condition": condition}, self.values)

    def setting(self, name: str) -> int:
        return int(evaluate(variables("relay")[name], self.values))

    # --- What it can do ---

    @property
    def capacity(self) -> float:
        """The highest rate of one relay, to two digits."""
        sending = self.setting("OUTBOX_FUNCTION_TIMEOUT_SECONDS") - MARGIN_SECONDS
        share = 1 if self.has_wakes else min(1, sending / self.interval)
        return float(f"{self.backlog_rate * share:.2g}")

    def latency(self, shares_sessions: bool = False) -> str:
        is_every_minute = self.holds("RunsEveryMinute")
        if self.linger_seconds and is_every_minute:
            median = measured("Lingering at 5 a second: median latency, ms", self.mb)
            if shares_sessions or self.values["Doorbell"] != "true":
                return f"{median + int(self.values['PollMs']) / 2:,.0f} ms, by polling"
            return f"{median:,.0f} ms"
        if self.has_wakes:
            resume = ", if the database is awake" if self.holds("LetsDatabasePause") else ""
            return f"{measured('Woken after a minute: latency, ms', self.mb):,.0f} ms after the wake{resume}"
        return "up to a minute" if is_every_minute else f"until the next run of {self.values['Schedule']}"

    # --- What it uses ---

    def relay_metrics(self, rate: float) -> int:
        """Those of a healthy relay. With wakes, it writes no zeros."""
        if self.is_lean:
            return 2
        if self.has_wakes:
            return 6 if rate else 4
        return 13 + min(self.n_destinations, MAX_DESTINATION_METRICS)

    def purge_metrics(self) -> int:
        return 1 if self.is_lean else 4

    def billed_metrics(self, rate: float) -> float:
        """CloudWatch bills a metric for each hour with data."""
        relay_share = min(1, HOUR / self.interval + HOUR * self.wakes(rate))
        return self.relay_metrics(rate) * relay_share + self.purge_metrics() * min(1, HOUR / self.purge_interval)

    def alarms(self) -> int:
        alarms = [one for one in expanded()["Resources"].values() if one["Type"] == "AWS::CloudWatch::Alarm"]
        return sum("Condition" not in one or self.holds(one["Condition"]) for one in alarms)

    def wakes(self, rate: float) -> float:
        return min(rate, MAX_WAKES_A_SECOND) if self.has_wakes else 0

    def requests(self, rate: float) -> float:
        """Requests a second to one destination."""
        if not self.linger_seconds:
            return max(rate / MESSAGES_OF_A_REQUEST, min(rate, 1 / self.interval), self.wakes(rate))
        rows = (re.fullmatch(r"Lingering at (\d+) a second: requests a second", label) for label in PRICES["measured"])
        points = {float(row[1]): measured(row[0], self.mb) for row in rows if row}
        return max(rate / MESSAGES_OF_A_REQUEST, interpolate({0.0: 0.0} | points, rate, 1 / MESSAGES_OF_A_REQUEST))

    def timer_seconds(self, rate: float) -> float:
        """A timer run's time. It includes the messages that have no wake of their own."""
        idle = measured("Idle timer with `WakeUp`: billed ms" if self.has_wakes else "Idle timer: billed ms", self.mb)
        points = {0.0: idle / 1000, 300.0: measured("Timer with 300 messages: billed ms", self.mb) / 1000}
        return max(self.linger_seconds, interpolate(points, (rate - self.wakes(rate)) * self.interval, 1 / self.backlog_rate))

    def awake_hours(self) -> float:
        """How long an idle stack keeps its database from pausing, in a month."""
        share = AWAKE_SECONDS / self.interval + AWAKE_SECONDS / self.purge_interval if self.holds("LetsDatabasePause") else 1
        return min(1, share) * MONTH / HOUR

    # --- What it costs ---

    def compute(self, seconds: float, mb: int) -> float:
        return seconds * mb / 1024 * PRICES[f"lambda_gb_second_{self.values['Architecture']}"]

    def run(self, seconds: float, mb: int) -> float:
        return self.compute(seconds, mb) + PRICES["lambda_million_requests"] / MILLION + LOG_BYTES_OF_A_RUN / 1e9 * PRICES["logs_gb"]

    def wake(self, label: str = "Woken: billed ms") -> float:
        """One wake is sent, received and deleted, and has its own run."""
        return 3 * PRICES["sqs_million_requests"] / MILLION + self.run(measured(label, self.mb) / 1000, self.mb)

    def parts(self, rate: float) -> dict[str, float]:
        """The cost by what it is for. A purge counts as an idle run."""
        tick, request = (PRICES[name] / MILLION for name in ("scheduler_million_invocations", "sqs_million_requests"))
        relay = MONTH / self.interval * (tick + self.run(self.timer_seconds(rate), self.mb))
        purge = MONTH / self.purge_interval * (tick + self.run(measured("Idle timer: billed ms", self.purge_mb) / 1000, self.purge_mb))
        # Each timer run tests the wake queue with a wake.
        wakes = IDLE_POLLS * request + (1 / self.interval + self.wakes(rate)) * MONTH * self.wake()
        traffic = rate * MONTH * BYTES_OF_A_MESSAGE / 1e9 * PRICES["interface_endpoint_gb"]
        return {
            "functions, with their schedules and logs": relay + purge,
            "wakes": wakes if self.has_wakes else 0,
            "requests": self.requests(rate) * MONTH * request,
            "metrics": self.billed_metrics(rate) * PRICES["metric_month"],
            "alarms": self.alarms() * PRICES["alarm_month"],
            "dashboard": PRICES["dashboard_month"] if self.has_dashboard else 0,
            "VPC endpoints": self.n_endpoint_zones * PRICES["interface_endpoint_month"] + traffic if self.n_endpoint_zones else 0,
            "secrets": self.n_secrets * PRICES["secret_month"],
        }

    def month(self, rate: float) -> float:
        return sum(self.parts(rate).values())

    def in_dollars(self, rate: float, extra: float = 0) -> str:
        """Only a rate below the capacity has a price. At the capacity, the relay would never clear a backlog."""
        return f"${self.month(rate) + extra:,.2f}" if rate < self.capacity else "too slow"
