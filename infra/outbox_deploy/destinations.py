"""Checks Destinations with destination_rules, and derives the relay's permissions from it."""

import fnmatch
import json
import re
import sys
from collections.abc import Container
from typing import Any

from .common import Error
from .destination_rules import SOURCE, check_destination, check_repeats

# No target can contain a wildcard of IAM.
ARN = re.compile(r"arn:[\w.-]+:(?:(?:sqs|sns):[\w.-]+:[\w.-]+:|events:[\w.-]+:[\w.-]+:event-bus(?:v2/[\w.-]+)?/)[\w.-]+", re.ASCII)
QUEUE_URL = re.compile(r"https?://([^/@\s]+)/(?:\S+/)?([\w.-]+)/([\w.-]+)/*", re.ASCII)
QUEUE_HOST = re.compile(r"(?:vpce-[^.]+\.)?sqs(?:-fips)?\.(\w+-[\w-]+)\.|(\w+-[\w-]+)\.queue\.")
GRANTS = {"sqs": "QueueArns", "sns": "TopicArns", "events": "EventBusArns"}
# Replaces {source} while a target is read.
SOURCE_SAMPLE = "each_source_s_name"
PARTITIONS = {
    "cn-": "aws-cn",
    "us-gov-": "aws-us-gov",
    "eusc-": "aws-eusc",
    "us-iso-": "aws-iso",
    "us-isob-": "aws-iso-b",
    "eu-isoe-": "aws-iso-e",
    "us-isof-": "aws-iso-f",
}


def grants(parameters: dict[str, str], region: str | None, accepted: Container[str] = ()) -> dict[str, str]:
    """Adds the targets to the three lists of ARNs. The template can't, because CloudFormation doesn't parse JSON.

    The options of the `accepted` destinations are not checked, because they may be those of a newer release.
    """
    if not parameters.get("Destinations"):
        if parameters.get("DestinationsFile") and not any(parameters.get(name) for name in GRANTS.values()):
            print("deploy: with DestinationsFile, list the targets in QueueArns, TopicArns or EventBusArns", file=sys.stderr)
        return {}
    lists = {name: parameters.get(name, "").replace(",", " ").split() for name in GRANTS.values()}
    destinations = read_destinations(parameters["Destinations"])
    check_repeats(parameters["Destinations"])
    for name, destination in destinations.items():
        if name not in accepted:
            check_destination(name, destination)
        # Only a warning, because the stack may have kept an earlier value.
        if destination.get("claim_check") and not parameters.get("ClaimCheckLocation"):
            print(f"deploy: destination {name!r} has claim_check. Set ClaimCheckLocation, or the relay can't upload", file=sys.stderr)
        arn = granted_arn(name, destination, region)
        allowed = lists[GRANTS[arn.split(":")[2]]]
        if not any(fnmatch.fnmatchcase(arn, pattern) for pattern in allowed):
            allowed.append(arn)
    # Empty lists are passed too. Otherwise the relay would keep its permission for a removed destination.
    return {name: ",".join(arns) for name, arns in lists.items()}


def target_arns(destinations: str, region: str) -> dict[str, str]:
    entries = read_destinations(destinations) if destinations else {}
    return {name: granted_arn(name, destination, region) for name, destination in entries.items()}


def granted_arn(name: str, destination: dict[str, Any], region: str | None) -> str:
    target = str(destination.get("target")).strip()
    return target_arn(name, target.replace(SOURCE, SOURCE_SAMPLE), region).replace(SOURCE_SAMPLE, "*")


def read_destinations(destinations: str) -> dict[str, dict[str, Any]]:
    """Leaves the options unchecked, so that a deploy can read and replace the wrong ones of a running stack."""
    try:
        entries = json.loads(destinations)
    except json.JSONDecodeError as error:
        raise Error(f"Destinations is not valid JSON: {error}") from None
    if not isinstance(entries, dict) or not entries:
        raise Error('Destinations must map at least one name to a target, as in {"orders": "arn:aws:sqs:eu-west-1:123456789012:orders"}')
    return {name: entry if isinstance(entry, dict) else {"target": entry} for name, entry in entries.items()}


def target_arn(name: str, target: str, region: str | None) -> str:
    if ARN.fullmatch(target):
        return target
    if not (url := QUEUE_URL.fullmatch(target)):
        raise Error(f"the target of destination {name!r} must be a queue URL, or the ARN of one queue, topic or event bus")
    host = url[1].lower().partition(":")[0]
    if named := QUEUE_HOST.match(host):
        region = named[1] or named[2]
    elif host == "queue.amazonaws.com":
        region = "us-east-1"
    if not region:
        raise Error(f"the URL of destination {name!r} names no region. Use the queue's ARN, or pass --region")
    partition = next((partition for prefix, partition in PARTITIONS.items() if region.startswith(prefix)), "aws")
    return f"arn:{partition}:sqs:{region}:{url[2]}:{url[3]}"
