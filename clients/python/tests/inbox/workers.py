"""A consumer's queue on LocalStack, with its dead-letter queue."""

import json
import time
from collections.abc import Callable
from typing import Any
from uuid import uuid4

from ..servers import scratch_name


class ConsumerQueue:
    def __init__(self, sqs: Any, *, visibility: int, is_fifo: bool = False, deliveries: int | None = 5) -> None:
        """With None for `deliveries`, no message moves to the dead-letter queue."""
        self._sqs, self._is_fifo = sqs, is_fifo
        suffix, kind = (".fifo", {"FifoQueue": "true"}) if is_fifo else ("", {})
        self._dead_url = sqs.create_queue(QueueName=scratch_name() + suffix, Attributes=kind)["QueueUrl"]
        policy = {"deadLetterTargetArn": self._attributes(self._dead_url)["QueueArn"], "maxReceiveCount": deliveries}
        attributes = kind | {"VisibilityTimeout": str(visibility)} | ({"RedrivePolicy": json.dumps(policy)} if deliveries else {})
        self.url: str = sqs.create_queue(QueueName=scratch_name() + suffix, Attributes=attributes)["QueueUrl"]

    def send(self, *bodies: str, group: str = "one", **attributes: str) -> None:
        for body in bodies:
            values = {"message_id": str(uuid4()), "message_type": "order.placed.v1"} | attributes
            self._sqs.send_message(
                QueueUrl=self.url,
                MessageBody=body,
                MessageAttributes={name: {"DataType": "String", "StringValue": value} for name, value in values.items()},
                **({"MessageGroupId": group, "MessageDeduplicationId": values["message_id"]} if self._is_fifo else {}),
            )

    def set_visibility(self, seconds: int) -> None:
        self._sqs.set_queue_attributes(QueueUrl=self.url, Attributes={"VisibilityTimeout": str(seconds)})

    def counts(self) -> tuple[int, int]:
        """The visible and the invisible messages."""
        attributes = self._attributes(self.url)
        return int(attributes["ApproximateNumberOfMessages"]), int(attributes["ApproximateNumberOfMessagesNotVisible"])

    def is_empty(self) -> bool:
        """Asks twice, because the emulator counts a message nowhere while it is being received."""
        if self.counts() != (0, 0):
            return False
        time.sleep(0.2)
        return self.counts() == (0, 0)

    def dead_bodies(self) -> list[str]:
        reply = self._sqs.receive_message(QueueUrl=self._dead_url, MaxNumberOfMessages=10)
        return sorted(it["Body"] for it in reply.get("Messages", []))

    def close(self) -> None:
        for url in (self.url, self._dead_url):
            self._sqs.delete_queue(QueueUrl=url)

    def _attributes(self, url: str) -> Any:
        return self._sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]


def wait_until(is_so: Callable[[], object], seconds: float = 60, explain: Callable[[], str] = str) -> None:
    deadline = time.monotonic() + seconds
    while not is_so():
        assert time.monotonic() < deadline, explain()
        time.sleep(0.2)
