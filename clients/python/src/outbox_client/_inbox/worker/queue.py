"""The worker's requests to SQS."""

import json
from collections.abc import Sequence
from typing import Any, Literal

from ..._errors import SetupError
from ..._wake_queue import region_of

Action = Literal["extend", "delete", "release"]
OnDead = Literal["hold", "continue"]

MOST_ENTRIES = 10  # The limit of SQS
_WAIT_SECONDS = 5  # A stop waits for the poll, because an abandoned one could still take messages. Docker waits 10 seconds.
_LEAST_VISIBILITY = 2  # An extension needs some time.
_PASSING = ("Throttl", "Limit", "Timeout", "RequestExpired", "Receipt", "NotInflight")  # In the codes of client errors that pass
_REORDERS = (
    "this FIFO queue has a dead-letter queue, so a group's later messages would overtake one that keeps failing. "
    "First raise the queue's retention to 14 days and add the alarms for a held group, and then remove its redrive policy. "
    'If a group may go on without its failed message, pass on_dead="continue"'
)


class Queue:
    visibility: int  # In seconds
    most_deliveries: int | None  # None without a dead-letter queue

    def __init__(self, url: str, sqs: Any, concurrency: int, on_dead: OnDead) -> None:
        if on_dead not in ("hold", "continue"):
            raise ValueError('on_dead must be "hold" or "continue"')
        self._url, self._must_hold_groups = url, ".fifo" in url and on_dead == "hold"
        self._sqs = sqs or _new_client(url, concurrency)
        # With one message from each poll, SQS itself keeps a group in order.
        self.batch_size = 1 if ".fifo" in url else MOST_ENTRIES

    def read_settings(self) -> None:
        attributes = self._sqs.get_queue_attributes(QueueUrl=self._url, AttributeNames=["All"])["Attributes"]
        self.visibility = max(int(attributes["VisibilityTimeout"]), _LEAST_VISIBILITY)
        policy = attributes.get("RedrivePolicy")
        self.most_deliveries = int(json.loads(policy).get("maxReceiveCount", 10)) if policy else None  # SQS's default
        if self._must_hold_groups and policy:
            raise SetupError(_REORDERS)

    def receive(self, most: int) -> list[dict[str, Any]]:
        options = {"MaxNumberOfMessages": most, "WaitTimeSeconds": _WAIT_SECONDS, "VisibilityTimeout": self.visibility}
        reply = self._sqs.receive_message(QueueUrl=self._url, MessageAttributeNames=["All"], AttributeNames=["All"], **options)
        return list(reply.get("Messages", []))

    def apply(self, action: Action, messages: Sequence[tuple[dict[str, Any], int]]) -> dict[int, str]:
        """Takes records with their new visibility. Returns the error code of each that failed, by its position."""
        entries = [
            {"Id": str(index), "ReceiptHandle": record["ReceiptHandle"]} | ({} if action == "delete" else {"VisibilityTimeout": seconds})
            for index, (record, seconds) in enumerate(messages)
        ]
        call = self._sqs.delete_message_batch if action == "delete" else self._sqs.change_message_visibility_batch
        return {int(it["Id"]): it["Code"] for it in call(QueueUrl=self._url, Entries=entries).get("Failed", [])}


def is_lasting(error: BaseException) -> bool:
    """Whether the queue is missing, the access is denied, or the request is wrong."""
    reply = getattr(error, "response", None)
    if not isinstance(reply, dict):
        return type(error).__name__ in ("NoCredentialsError", "ParamValidationError")
    code = reply.get("Error", {}).get("Code") or ""
    return reply.get("ResponseMetadata", {}).get("HTTPStatusCode") in (400, 403, 404) and not any(it in code for it in _PASSING)


def _new_client(url: str, concurrency: int) -> Any:
    try:
        import boto3
        from botocore.config import Config
    except ImportError:
        raise SetupError("the worker needs boto3, so install the package with its extra: outbox-relay-client[worker]") from None
    limits = {"connect_timeout": 3, "read_timeout": _WAIT_SECONDS + 5, "max_pool_connections": 3 * concurrency + 10}
    # One retry, for a connection that was closed while it was idle. The worker makes the others.
    return boto3.Session().client("sqs", region_name=region_of(url), config=Config(retries={"total_max_attempts": 2}, **limits))
