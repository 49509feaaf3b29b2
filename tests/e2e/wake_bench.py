"""Measures wake-ups on MiniStack, and prints the figures as one line of JSON. benches/src/parts/wake.rs makes the table.

Start it with `tests/e2e/run wake FOLDER`.
"""

import argparse
import json
import random
import signal
import subprocess
import sys
import time
from itertools import accumulate
from pathlib import Path

from deployment import FUNCTIONS
from e2e import interrupted, report, temporary_folder
from emulator import KEYS, REGION, Emulator
from steps import eventually, expect
from wake_stack import Build, WakeStack, deployed

Figures = dict[str, float]


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/e2e/run wake")
    parser.add_argument("architecture", help=argparse.SUPPRESS)
    parser.add_argument("programs", type=Path, help="the folder with the programs bench, relay, purge and admin")
    parser.add_argument("--quick", action="store_true", help="measure for a quarter of the time")
    parser.add_argument("--idle", type=int, metavar="SECONDS", help="only count the connections of an idle stack")
    args = parser.parse_args()
    with temporary_folder() as folder, Emulator(folder).running() as emulator:
        zips = {name: zipped(args.programs / name, folder) for name in FUNCTIONS}
        build = Build(zips, args.architecture, str(args.programs / "bench"))
        with deployed(emulator, build, "woken", DatabasePauses="true" if args.idle else "false") as stack:
            figures = idle(stack, args.idle) if args.idle else measure(stack, build, 4 if args.quick else 1)
    print(json.dumps(figures))


def zipped(program: Path, folder: Path) -> Path:
    """Stripped as in `make package`, because MiniStack hashes the whole zip at each cold start."""
    stripped, path = folder / program.name, folder / f"{program.name}.zip"
    subprocess.run(["strip", "-o", stripped, program], check=True)
    subprocess.run([sys.executable, Path(__file__).parents[2] / "tools/package/archive.py", stripped, path, "1"], check=True)
    return path


def idle(stack: WakeStack, seconds: int) -> Figures:
    woken_ms(stack)
    opened = stack.n_connections_during(seconds)
    still_open = stack.sql("SELECT count(*) FROM pg_stat_activity WHERE starts_with(usename, 'outbox_')")
    return {"idle_seconds": seconds, "connections_opened": opened, "connections_still_open": still_open}


def measure(stack: WakeStack, build: Build, divisor: int) -> Figures:
    bench, ahead_seconds, burst_seconds = build.migrator, 40 // divisor, 60 // divisor
    cold = [cold_ms(stack) for _ in range(5)]
    warm = [woken_ms(stack) for _ in range(160 // divisor)]
    with deployed(stack.emulator, build, "lingering", WakeUp="false", Linger="on") as other:
        # One run lingers for 62 seconds. It is measured while the scheduled message waits.
        other.start_timer_run()
        lingering_ms(other)
        due = time.time() + ahead_seconds
        stack.enqueue(due)
        stack.wake()
        lingering = []
        while time.time() < due - 2:
            lingering.append(lingering_ms(other))
        scheduled_late_ms = (stack.arrival() - due) * 1000
        beside_lingering = produce(other, bench, burst_seconds // 4)
    unread = stack.sqs.create_queue(QueueName="unread")["QueueUrl"]
    return {
        "samples": len(warm),
        "p50_ms": percentile(warm, 50),
        "p99_ms": percentile(warm, 99),
        "cold_ms": percentile(cold, 50),
        "cold_max_ms": max(cold),
        "linger_samples": len(lingering),
        "linger_p50_ms": percentile(lingering, 50),
        "linger_p99_ms": percentile(lingering, 99),
        "scheduled_ahead_seconds": ahead_seconds,
        "scheduled_late_ms": scheduled_late_ms,
        "retry_late_ms": retry_late_ms(stack),
        **burst(stack, bench, burst_seconds),
        "producer_linger_p99_ms": beside_lingering["p99_ms"],
        # Last, because their messages stay in the outbox.
        "producer_wakes_only_p99_ms": produce(stack, bench, burst_seconds // 4, "--wake-queue", unread)["p99_ms"],
        "producer_alone_p99_ms": produce(stack, bench, burst_seconds // 4)["p99_ms"],
    }


def woken_ms(stack: WakeStack) -> float:
    time.sleep(random.uniform(0.05, 0.15))
    committed = stack.enqueue()
    stack.wake()
    return (stack.arrival() - committed) * 1000


def cold_ms(stack: WakeStack) -> float:
    stack.wait_until_idle()
    # Any update ends the function's processes.
    stack.functions.update_function_configuration(FunctionName=stack.relay, Handler="bootstrap")
    return woken_ms(stack)


def lingering_ms(stack: WakeStack) -> float:
    # Light traffic, so the relay still polls eagerly. It slows down only after five seconds without a message.
    time.sleep(random.uniform(0.3, 1.1))
    committed = stack.enqueue()
    return (stack.arrival() - committed) * 1000


def retry_late_ms(stack: WakeStack) -> float:
    """The first attempt fails because the destination is missing."""
    stack.sqs.delete_queue(QueueUrl=stack.destination)
    stack.enqueue()
    stack.wake()
    due = "SELECT date_part('epoch', available_at) FROM outbox.message WHERE first_failed_at IS NOT NULL"
    eventually("the first attempt fails", 30, lambda: stack.sql(due))
    stack.create_destination()
    return (stack.arrival() - float(stack.sql(due))) * 1000


def burst(stack: WakeStack, bench: str, seconds: int) -> Figures:
    began = time.time()
    produced = produce(stack, bench, seconds, "--wake-queue", stack.wake_queue)
    all_out = "SELECT bool_and(dispatched_at IS NOT NULL) FROM outbox.message"
    eventually("the burst is dispatched", 60, lambda: stack.sql(all_out))
    n_arrived = stack.n_messages(stack.destination)
    expect(n_arrived == produced["commits"], f"{n_arrived} messages arrived after {produced['commits']} commits.")
    drained = stack.sql("SELECT date_part('epoch', max(dispatched_at) - max(created_at)) FROM outbox.message")
    # Lambda logs "REPORT RequestId: ID Duration: N ms" when an invocation ends.
    runs = [(event["timestamp"], float(event["message"].split()[4])) for event in stack.log("REPORT RequestId", began)]
    changes = sorted(change for end, duration in runs for change in [(end - duration, 1), (end, -1)])
    return {
        "burst_seconds": seconds,
        "burst_commits_per_second": produced["commits"] / produced["seconds"],
        "burst_invocations": len(runs),
        "burst_relays_max": max(accumulate(change for _, change in changes)),
        "burst_drain_ms": drained * 1000,
        "producer_p99_ms": produced["p99_ms"],
    }


def produce(stack: WakeStack, bench: str, seconds: int, *options: str) -> Figures:
    """Runs benches/src/producer.rs."""
    env = stack.database.environment() | {name.upper(): value for name, value in KEYS.items()}
    env |= {"AWS_ENDPOINT_URL": stack.emulator.endpoint, "AWS_REGION": REGION, "AWS_EC2_METADATA_DISABLED": "true"}
    return dict(json.loads(subprocess.check_output([bench, "produce", str(seconds), *options], env=env)))


def percentile(values: list[float], percent: int) -> float:
    return sorted(values)[round(percent / 100 * (len(values) - 1))]


if __name__ == "__main__":
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, interrupted)
    sys.exit(report(main))
