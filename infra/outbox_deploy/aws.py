"""Calls to AWS, with all their pages and retries."""

import random
import time
from collections.abc import Callable
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError, HTTPClientError, IncompleteReadError
from botocore.exceptions import ConnectionError as ConnectionFailure
from botocore.parsers import ResponseParserError

from .common import Error, Json

DENIED = {"AccessDenied", "AccessDeniedException", "UnauthorizedOperation", "AuthorizationError"}
MISSING = {
    "DBInstanceNotFound",
    "DBClusterNotFoundFault",
    "ResourceNotFoundException",
    "NotFound",
    "NoSuchBucket",
    "QueueDoesNotExist",
    "AWS.SimpleQueueService.NonExistentQueue",
}
THROTTLED = {
    "Throttling",
    "ThrottlingException",
    "Throttled",
    "TooManyRequestsException",
    "RequestLimitExceeded",
    "RequestThrottled",
    "SlowDown",
}
# How long AWS may throttle, stay silent or give outdated replies before the command stops.
PATIENCE_SECONDS = 120
LONGEST_PAUSE_SECONDS = 8


class Denied(Error):
    """These credentials may not make the call."""


class Missing(Error):
    """The resource doesn't exist."""


class Throttled(Error):
    """AWS has refused the call for now."""


class Unanswered(Error):
    """The connection or the server has failed. AWS may have carried the call out."""


class Aws:
    def __init__(self, region: str | None, profile: str | None) -> None:
        self.session = boto3.Session(region_name=region, profile_name=profile)
        self.clients: dict[tuple[str, str], Any] = {}
        # What this run has created. For a moment, AWS may say that it doesn't exist.
        self.new_resources: set[str] = set()
        self.profile = profile
        self.region = self.session.region_name
        if not self.region:
            raise Error("no region is set. Pass the database's, as in --region eu-west-1")
        # Without patience, so that a machine without a network is told at once.
        identity = self.call_once("sts", "get_caller_identity")
        self.account: str = identity["Account"]
        self.partition: str = identity["Arn"].split(":")[1]

    def client(self, service: Any, region: str = "") -> Any:
        key = (service, region or self.region)
        if key not in self.clients:
            # A retry inside botocore would hide from Operation that its first request may have arrived.
            retries: Any = {"mode": "standard", **({"total_max_attempts": 1} if service == "cloudformation" else {})}
            self.clients[key] = self.session.client(service, key[1], config=Config(connect_timeout=10, retries=retries))
        return self.clients[key]

    def call(self, service: str, operation: str, region: str = "", **request: object) -> Json:
        is_new = any(isinstance(value, str) and value in self.new_resources for value in request.values())
        return patiently(lambda: self.call_once(service, operation, region, **request), *([Missing] if is_new else []))

    def call_once(self, service: str, operation: str, region: str = "", **request: object) -> Json:
        client = self.client(service, region)
        try:
            if client.can_paginate(operation):
                return client.get_paginator(operation).paginate(**request).build_full_result()
            return getattr(client, operation)(**request)
        except (ConnectionFailure, HTTPClientError, IncompleteReadError, ResponseParserError) as error:
            raise Unanswered(f"{service} has not answered: {str(error).splitlines()[0].rstrip('.')}") from None
        except ClientError as error:
            action = f"{service}:{error.operation_name}"
            code, message = error.response["Error"].get("Code"), error.response["Error"].get("Message", "")
            if code in DENIED:
                # The missing permission may be another one, such as iam:PassRole.
                raise Denied(f"AWS denied {action}: {message.rstrip('.')}" if message else f"you may not call {action}") from None
            # SQS doesn't always say which it is.
            if "or you do not have access" in message:
                raise Denied(f"it doesn't exist, or you may not call {action}: {message.rstrip('.')}") from None
            if code in MISSING or (operation in ("describe_stacks", "get_template") and "does not exist" in message):
                raise Missing(f"{action} failed: {message}") from None
            status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)
            kind = Throttled if code in THROTTLED or status == 429 else Unanswered if status >= 500 else Error
            raise kind(f"{action} failed with {code}: {message}") from None

    def arn(self, service: str, resource: str) -> str:
        return f"arn:{self.partition}:{service}:{self.region}:{self.account}:{resource}"


def patiently(attempt: Callable[[], Json], *also_retried: type[Error]) -> Json:
    """Retries with exponential backoff and jitter. botocore's own retries end after a few seconds."""
    deadline, pause = time.monotonic() + PATIENCE_SECONDS, 1
    while True:
        try:
            return attempt()
        except (Throttled, Unanswered, *also_retried) as error:
            if time.monotonic() >= deadline:
                raise
            if pause == 1:
                print(f"  Retrying for up to {PATIENCE_SECONDS} seconds, because {error}", flush=True)
        time.sleep(random.uniform(pause / 2, pause))
        pause = min(2 * pause, LONGEST_PAUSE_SECONDS)
