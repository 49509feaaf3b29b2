"""Calls to AWS, with all their pages."""

from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

from .common import Error, Json

DENIED = {"AccessDenied", "AccessDeniedException", "UnauthorizedOperation", "AuthorizationError"}
MISSING = {
    "DBInstanceNotFound",
    "DBClusterNotFoundFault",
    "ResourceNotFoundException",
    "NotFound",
    "QueueDoesNotExist",
    "AWS.SimpleQueueService.NonExistentQueue",
}


class Denied(Error):
    """These credentials may not make the call."""


class Missing(Error):
    """The resource doesn't exist."""


class Aws:
    def __init__(self, region: str | None, profile: str | None) -> None:
        self.session = boto3.Session(region_name=region, profile_name=profile)
        self.clients: dict[tuple[str, str], Any] = {}
        self.profile = profile
        self.region = self.session.region_name
        if not self.region:
            raise Error("no region is set. Pass the database's, as in --region eu-west-1")
        identity = self.call("sts", "get_caller_identity")
        self.account: str = identity["Account"]
        self.partition: str = identity["Arn"].split(":")[1]

    def client(self, service: Any, region: str = "") -> Any:
        key = (service, region or self.region)
        if key not in self.clients:
            self.clients[key] = self.session.client(service, key[1], config=Config(connect_timeout=10, retries={"mode": "standard"}))
        return self.clients[key]

    def call(self, service: str, operation: str, region: str = "", **request: object) -> Json:
        client = self.client(service, region)
        try:
            if client.can_paginate(operation):
                return client.get_paginator(operation).paginate(**request).build_full_result()
            return getattr(client, operation)(**request)
        except ClientError as error:
            action = f"{service}:{error.operation_name}"
            code, message = error.response["Error"].get("Code"), error.response["Error"].get("Message", "")
            if code in DENIED:
                # The missing permission may be another one, such as iam:PassRole.
                raise Denied(f"AWS denied {action}: {message.rstrip('.')}" if message else f"you may not call {action}") from None
            # SQS doesn't always say which it is.
            if "or you do not have access" in message:
                raise Denied(f"it doesn't exist, or you may not call {action}: {message.rstrip('.')}") from None
            if code in MISSING or (operation == "describe_stacks" and "does not exist" in message):
                raise Missing(f"{action} failed: {message}") from None
            raise Error(f"{action} failed with {code}: {message}") from None

    def arn(self, service: str, resource: str) -> str:
        return f"arn:{self.partition}:{service}:{self.region}:{self.account}:{resource}"
