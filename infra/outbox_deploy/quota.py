"""Checks Lambda's quota of concurrent executions."""

from .plan import Plan

# Lambda keeps this many unreserved, or the whole quota if that is smaller.
MIN_UNRESERVED = 100
# The purge, the admin function, and the function that calls it during a deploy.
OTHER_FUNCTIONS = 3
PARAMETERS = ("ReservedConcurrency", "Linger", "WakeUp", "MaxHelpers", "FanoutThreshold", "Sources", "SourceConcurrency")
RAISE = "raise Lambda's \"Concurrent executions\" in Service Quotas"


def check(plan: Plan) -> None:
    with plan.checking("Lambda's quota"):
        limits = plan.aws.call("lambda", "get_account_settings")["AccountLimit"]
        unreserved = limits["UnreservedConcurrentExecutions"]
        own = int(plan.stack.parameters.get("ReservedConcurrency") or 0)
        if wanted := plan["ReservedConcurrency"]:
            most = own + max(0, unreserved - MIN_UNRESERVED)
            if int(wanted) > most:
                cause = f"ReservedConcurrency is {wanted}, but this account can reserve only {most}"
                plan.stop(cause, f'Pass --parameter-overrides ReservedConcurrency="", or {RAISE}')
        elif (needed := relays(plan) + OTHER_FUNCTIONS) > unreserved + own:
            cause = f"The stack may run {needed} functions at once, but Lambda's quota leaves {unreserved + own}"
            plan.stop(cause, f"Lower {'SourceConcurrency' if plan['Sources'] else 'MaxHelpers if you use extra relays'}, or {RAISE}")
        elif unreserved < MIN_UNRESERVED and plan.changes(*PARAMETERS):
            plan.notes.append(f"This account runs only {unreserved} functions at once. If others need them, {RAISE}")


def relays(plan: Plan) -> int:
    timer = 2 if plan["Linger"] == "on" else 1
    helpers = int(plan["MaxHelpers"]) if int(plan["FanoutThreshold"]) else 0
    woken = int(plan["SourceConcurrency"]) if plan["Sources"] else 2
    return timer + helpers + (woken if plan["WakeUp"] == "true" else 0)
