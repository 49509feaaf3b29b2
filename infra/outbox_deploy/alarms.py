"""The topic for alarms, and its subscriber. SNS is called directly, because CloudFormation wouldn't renew an expired request."""

import time

from . import setup
from .aws import Missing
from .common import Json
from .operation import POLL_SECONDS
from .plan import Plan
from .targets import attributes_of

WAIT_MINUTES = 10
NO_TOPIC = "none"


def look_up(plan: Plan, address: str | None) -> None:
    if check_topic(plan, address) and address:
        plan.tasks.append((f"Subscribe {address} to the alarms", lambda: subscribe(plan, address)))


def check_topic(plan: Plan, address: str | None) -> bool:
    """Returns whether it lacks a subscriber."""
    if plan["AlarmTopicArn"] == NO_TOPIC and not address:
        plan.facts.append(("Alarms", "to nobody, which outbox verify reports as a problem"))
        return False
    if plan["AlarmTopicArn"] in ("", NO_TOPIC):
        if not address and "AlarmTopic" not in plan.setup.resources:
            plan.stop("The alarms would notify nobody", "Pass --alarm-email ADDRESS, or --parameter-overrides AlarmTopicArn=...")
            return False
        topic = setup.resource("SNS::Topic", DisplayName="Outbox alarms")
        plan.provide("AlarmTopicArn", "AlarmTopic", topic, "a topic for alarms", plan.aws.arn("sns", "new"))
    arn = plan["AlarmTopicArn"]
    plan.facts.append(("Alarms", f"to {address or arn}"))
    if "AlarmTopicArn" in plan.pending:
        return True
    if not arn.startswith(f"arn:{plan.aws.partition}:sns:{plan.aws.region}:") or arn.count(":") != 5 or arn.endswith(".fifo"):
        plan.stop(f"CloudWatch can't publish to {arn}", f"Set AlarmTopicArn to the ARN of a standard topic in {plan.aws.region}")
        return False
    try:
        with plan.checking("the alarm topic's key"):
            if has_key_of_aws(plan, arn):
                cause = f"CloudWatch can't publish to {arn}, because its key is alias/aws/sns"
                plan.stop(cause, "Use a key that allows CloudWatch, or none")
        with plan.checking("the alarm topic's subscribers"):
            found = subscriptions(plan, address)
            if not (found or address):
                plan.stop(f"{arn} has no subscriber, so the alarms would notify nobody", "Pass --alarm-email ADDRESS")
            return not found
    except Missing:
        plan.stop(f"The alarm topic {arn} doesn't exist", "Create it, or correct AlarmTopicArn")
    return bool(address)


def has_key_of_aws(plan: Plan, topic: str) -> bool:
    key = attributes_of(plan.aws, topic).get("KmsMasterKeyId", "")
    if not key or "alias/" in key:
        return "alias/aws/" in key
    return plan.aws.call("kms", "describe_key", KeyId=key)["KeyMetadata"].get("KeyManager") == "AWS"


def subscriptions(plan: Plan, address: str | None) -> list[Json]:
    found = plan.aws.call("sns", "list_subscriptions_by_topic", TopicArn=plan["AlarmTopicArn"]).get("Subscriptions", [])
    return [one for one in found if one["SubscriptionArn"] != "Deleted" and (not address or one["Endpoint"].lower() == address.lower())]


def subscribe(plan: Plan, address: str) -> None:
    plan.aws.call("sns", "subscribe", TopicArn=plan["AlarmTopicArn"], Protocol="email", Endpoint=address)
    print(f"AWS is sending a mail to {address}. Open its link to confirm the alarms.", flush=True)


def is_confirmed(plan: Plan, address: str | None) -> bool:
    return any(one["SubscriptionArn"].startswith("arn:") for one in subscriptions(plan, address))


def wait(plan: Plan, address: str | None) -> None:
    print(f"Waiting up to {WAIT_MINUTES} minutes for you to open the link in AWS's mail. Ctrl-C stops waiting.", flush=True)
    deadline = time.monotonic() + WAIT_MINUTES * 60
    try:
        while time.monotonic() < deadline and not is_confirmed(plan, address):
            time.sleep(POLL_SECONDS)
    except KeyboardInterrupt:
        print()
