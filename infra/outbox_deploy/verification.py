"""The last step. It says "verified" only if outbox verify has passed."""

import sys

from botocore.exceptions import BotoCoreError

from . import alarms, programs
from .aws import Denied
from .common import Error
from .plan import Plan


def verify(plan: Plan, outbox: str | None, address: str | None) -> None:
    checks_topic = plan["AlarmTopicArn"] != alarms.NO_TOPIC and (address or plan.concerns("AlarmTopicArn"))
    problems = of_alarms(plan, address) if checks_topic else []
    skipped = ""
    if plan.keeps_code and plan["RelayEnabled"] == "false":
        skipped = "the relay is off. No message goes out until you set RelayEnabled=true"
    elif not outbox:
        skipped = f"{plan.without_outbox}. Watch the alarms, or run this elsewhere: outbox verify {plan.prefix}"
    elif not programs.verify(outbox, plan.aws, plan.prefix):
        problems.append("Fix the problems that outbox verify has reported")

    if problems:
        raise Error(f"the stack {plan.stack.name} is deployed, but not verified. {'. '.join(problems)}. Then run this command again")
    if skipped:
        print(f"\nThe stack {plan.stack.name} is deployed, but not verified, because {skipped}")
    else:
        print(f"\nThe stack {plan.stack.name} is deployed and verified. {plan.probe_caveat}".rstrip())


def of_alarms(plan: Plan, address: str | None) -> list[str]:
    """outbox verify accepts any confirmed subscriber, so the given address is checked here."""
    try:
        if sys.stdin.isatty() and not alarms.is_confirmed(plan, address):
            alarms.wait(plan, address)
        if not alarms.is_confirmed(plan, address):
            return [f"Alarms don't reach {address or 'anyone'} yet. Open the link in AWS's mail, or request another in SNS"]
    except Denied as denied:
        if address:
            return [f"It is unknown whether {address} has confirmed the alarms, because {denied}. Get that permission"]
    except (Error, BotoCoreError) as error:
        return [f"It is unknown whether the alarms reach anyone, because {error}"]
    return []
