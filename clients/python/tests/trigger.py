"""A stand-in for a queue and its Lambda trigger, after AWS's page "Handling errors for an SQS event source"."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

BATCH_SIZE = 10


class LambdaContext:
    def __init__(self, timeout_seconds: float) -> None:
        self._deadline = time.monotonic() + timeout_seconds

    def get_remaining_time_in_millis(self) -> int:
        return int((self._deadline - time.monotonic()) * 1000)


@dataclass
class Trigger:
    function: Callable[[Any, LambdaContext], Any]
    queue: list[dict[str, Any]]
    reports_failures: bool = False  # Whether it has ReportBatchItemFailures

    def deliver(self, timeout_seconds: float = 600) -> None:
        """Invokes the function with the oldest messages, and deletes those that Lambda would."""
        batch, later = self.queue[:BATCH_SIZE], self.queue[BATCH_SIZE:]
        try:
            result = self.function({"Records": batch}, LambdaContext(timeout_seconds))
        except Exception:
            return
        failures = (result or {}).get("batchItemFailures", []) if self.reports_failures else []
        self.queue = [record for record in batch if {"itemIdentifier": record["messageId"]} in failures] + later
