"""Checks Destinations, and derives the relay's permissions from it."""

import fnmatch
import json
import re
import sys
from typing import Any

from .common import Error, check_names

# The fields of Given in shared/outbox/src/destinations/given.rs. Any other key stops the relay from starting.
DESTINATION_KEYS = [
    "target", "max_bytes", "fair", "envelope", "source", "detail_type", "claim_check", "claim_check_above", "batch_groups", "max_age",
    "on_dead", "detail", "type_attribute", "subject_from", "ordered_groups", "binary_headers",
]
CHOICES = {"on_dead": ["continue", "hold"], "envelope": ["raw", "cloudevents"]}
MAX_AGE = re.compile(r"([1-9][0-9]*[smhd] ?)+")
ATTRIBUTE_NAME = re.compile(r"(?!aws\.|amazon\.)[\w-]+(\.[\w-]+)*", re.ASCII | re.IGNORECASE)
MAX_ATTRIBUTE_NAME = 256
RESERVED_ATTRIBUTES = [
    "message_id", "message_type", "content_type", "correlation_id", "traceparent", "tracestate", "outbox_source",
    "content_transfer_encoding", "ExtendedPayloadSize", "SQSLargePayloadSize",
]

# The targets that shared/outbox/src/target.rs accepts. None can contain a wildcard of IAM.
ARN = re.compile(r"arn:[\w.-]+:(?:(?:sqs|sns):[\w.-]+:[\w.-]+:|events:[\w.-]+:[\w.-]+:event-bus(?:v2/[\w.-]+)?/)[\w.-]+", re.ASCII)
QUEUE_URL = re.compile(r"https?://([^/@\s]+)/(?:\S+/)?([\w.-]+)/([\w.-]+)/*", re.ASCII)
QUEUE_HOST = re.compile(r"(?:vpce-[^.]+\.)?sqs(?:-fips)?\.(\w+-[\w-]+)\.|(\w+-[\w-]+)\.queue\.")
GRANTS = {"sqs": "QueueArns", "sns": "TopicArns", "events": "EventBusArns"}
# The first stands for each source's name in a target. The second replaces it while the target is checked.
SOURCE, SOURCE_SAMPLE = "{source}", "each_source_s_name"
PARTITIONS = {
    "cn-": "aws-cn",
    "us-gov-": "aws-us-gov",
    "eusc-": "aws-eusc",
    "us-iso-": "aws-iso",
    "us-isob-": "aws-iso-b",
    "eu-isoe-": "aws-iso-e",
    "us-isof-": "aws-iso-f",
}


def grants(parameters: dict[str, str], region: str | None) -> dict[str, str]:
    """Adds the targets to the three lists of ARNs. The template can't, because CloudFormation doesn't parse JSON."""
    if not parameters.get("Destinations"):
        if parameters.get("DestinationsFile") and not any(parameters.get(name) for name in GRANTS.values()):
            print("deploy: with DestinationsFile, list the targets in QueueArns, TopicArns or EventBusArns", file=sys.stderr)
        return {}
    lists = {name: parameters.get(name, "").replace(",", " ").split() for name in GRANTS.values()}
    for name, destination in read_destinations(parameters["Destinations"]).items():
        # Only a warning, because the stack may have kept an earlier value.
        if destination.get("claim_check") and not parameters.get("ClaimCheckLocation"):
            print(f"deploy: destination {name!r} has claim_check. Set ClaimCheckLocation, or the relay can't upload", file=sys.stderr)
        arn = granted_arn(name, destination, region)
        if problem := option_problem(destination) or shape_problem(destination, arn) or grouping_problem(destination, arn):
            raise Error(f"destination {name!r}: {problem}")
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
    try:
        entries = json.loads(destinations)
    except json.JSONDecodeError as error:
        raise Error(f"Destinations is not valid JSON: {error}") from None
    if not isinstance(entries, dict) or not entries:
        raise Error('Destinations must map at least one name to a target, as in {"orders": "arn:aws:sqs:eu-west-1:123456789012:orders"}')
    for name, entry in entries.items():
        if isinstance(entry, dict):
            check_names(entry, DESTINATION_KEYS, f"destination {name!r} accepts only {', '.join(DESTINATION_KEYS)}, not")
            if (max_age := entry.get("max_age")) is not None and not MAX_AGE.fullmatch(str(max_age)):
                raise Error(f'max_age of destination {name!r} must be a duration in s, m, h or d, such as "10m", not {max_age!r}')
    return {name: entry if isinstance(entry, dict) else {"target": entry} for name, entry in entries.items()}


def option_problem(destination: dict[str, Any]) -> str | None:
    for option, value in destination.items():
        if option in CHOICES and value not in CHOICES[option]:
            return f"{option} must be {' or '.join(CHOICES[option])}, not {value!r}"
        if option in ("fair", "batch_groups") and not isinstance(value, bool | None):
            return f"{option} must be true or false, without quotes, not {value!r}"
        if option in ("max_bytes", "claim_check_above") and not isinstance(value, int | None):
            return f"{option} must be a number of bytes, without quotes, not {value!r}"
    return None


def shape_problem(destination: dict[str, Any], arn: str) -> str | None:
    service = arn.split(":")[2]
    allowed_name = "an attribute name that AWS allows and the relay doesn't use"
    if (detail := destination.get("detail")) is not None:
        if service != "events":
            return "detail needs an event bus"
        if detail not in ("wrapped", "payload", "payload_with_id"):
            return f"detail must be wrapped, payload or payload_with_id, not {detail!r}"
    if (attribute := destination.get("type_attribute")) is not None:
        if service == "events":
            return "type_attribute needs a queue or a topic"
        if not is_attribute_name(attribute):
            return f"type_attribute must be {allowed_name}, such as eventType, not {attribute!r}"
    if (subject := destination.get("subject_from")) is not None:
        if service != "sns":
            return "subject_from needs a topic"
        kind, _, header = str(subject).partition(":")
        if subject != "type" and not (kind == "header" and is_attribute_name(header)):
            return f"subject_from must be type or header:NAME, not {subject!r}. NAME is {allowed_name}"
    if (headers := destination.get("binary_headers")) is not None:
        if service == "events":
            return "binary_headers needs a queue or a topic"
        if not isinstance(headers, list) or not all(map(is_attribute_name, headers)):
            return f'binary_headers must be a list such as ["_datadog"], not {headers!r}. Each item is {allowed_name}'
    return None


def is_attribute_name(name: object) -> bool:
    if not isinstance(name, str) or len(name) > MAX_ATTRIBUTE_NAME or name in RESERVED_ATTRIBUTES:
        return False
    return bool(ATTRIBUTE_NAME.fullmatch(name.replace(SOURCE, SOURCE_SAMPLE)))


def grouping_problem(destination: dict[str, Any], arn: str) -> str | None:
    ordered = destination.get("ordered_groups")
    if ordered is None or ordered is True:
        return None
    if ordered is not False:
        return f"ordered_groups must be true or false, without quotes, not {ordered!r}"
    if destination.get("fair") is not True or arn.split(":")[2] == "events" or arn.endswith(".fifo"):
        return 'ordered_groups can be false only with "fair": true, on a standard queue or topic'
    if destination.get("on_dead") == "hold":
        return 'ordered_groups must be true with "on_dead": "hold"'
    return None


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
