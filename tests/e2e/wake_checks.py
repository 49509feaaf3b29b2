"""The checks of wake-ups in `make e2e`. The timer is hourly, so only a wake can deliver a message here."""

import json
import time

from emulator import Emulator
from steps import eventually, expect, step
from wake_stack import Build, WakeStack, deployed


def check_wake_ups(emulator: Emulator, build: Build) -> None:
    with deployed(emulator, build, "woken", DatabasePauses="true") as stack:
        step("A second stack has wake-ups, an hourly timer and no subnets")
        a_wake_delivers(stack)
        a_scheduled_message_wakes_the_relay(stack)
        an_idle_stack_opens_no_connection(stack)
        a_failing_wake_reaches_the_failure_queue(stack)
        the_timer_delivers_without_the_wake_queue(stack)


def a_wake_delivers(stack: WakeStack) -> None:
    stack.enqueue()
    stack.wake()
    stack.arrival()
    step("A wake delivers a message")


def a_scheduled_message_wakes_the_relay(stack: WakeStack) -> None:
    due = time.time() + 5
    stack.enqueue(due)
    stack.wake()
    expect(stack.arrival() >= due, "the scheduled message arrived early.")
    step("The relay wakes itself for a scheduled message")


def an_idle_stack_opens_no_connection(stack: WakeStack) -> None:
    stack.wait_until_idle()
    # Otherwise a run could reuse its connection and go unnoticed.
    stack.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'outbox_relay_login'")
    n_connections = stack.n_connections_during(5)
    expect(n_connections == 0, f"the idle stack opened {n_connections} connections.")
    step("The idle stack has no wake waiting, and opens no connection")


def a_failing_wake_reaches_the_failure_queue(stack: WakeStack) -> None:
    failure_queue = stack.outputs["FailureQueue"]
    expect(stack.n_messages(failure_queue) == 0, "a run has failed before the relay lost its rights.")
    # With the template's timeout, the attempts would be a minute apart.
    stack.sqs.set_queue_attributes(QueueUrl=stack.wake_queue, Attributes={"VisibilityTimeout": "1"})
    stack.sql("REVOKE outbox_relay FROM outbox_relay_login")
    began = time.time()
    stack.wake()
    expect(stack.receive(failure_queue)["Body"] == "wake", "the failure queue's message is not the wake.")
    expect(len(stack.log("START RequestId", began)) > 1, "the failed wake was not retried.")
    stack.sql("GRANT outbox_relay TO outbox_relay_login")
    step("A wake that keeps failing reaches the failure queue")


def the_timer_delivers_without_the_wake_queue(stack: WakeStack) -> None:
    metric = "outbox.wake.failed"
    expect(not stack.log(metric), f"the relay wrote {metric} while the wake queue existed.")
    stack.sqs.delete_queue(QueueUrl=stack.wake_queue)
    stack.enqueue()
    answer = stack.functions.invoke(FunctionName=stack.relay, Payload="{}")
    expect("FunctionError" not in answer, f"the timer's run failed: {answer['Payload'].read().decode()}")
    stack.arrival()
    events = eventually(f"the relay writes {metric}", 30, lambda: stack.log(metric))
    expect(json.loads(events[0]["message"])[metric] == 1, f"{metric} is not 1: {events[0]}")
    expect(stack.log("could not send to the wake queue"), "the relay logged no warning about the wake queue.")
    step(f"With the wake queue deleted, a timer's run delivers and writes {metric}")
