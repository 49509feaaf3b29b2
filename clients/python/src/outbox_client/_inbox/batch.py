"""A batch's progress: which records may be tried, and what Lambda is told. It follows `batch.rs` of the Rust consumer."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Protocol, TypedDict

from .._errors import OutboxError
from .._transport import as_mapping, bus_events, is_bus_event


class LambdaContext(Protocol):
    def get_remaining_time_in_millis(self) -> int: ...


class BatchItemFailure(TypedDict):
    itemIdentifier: str


class BatchResponse(TypedDict):
    """The records that SQS must deliver again. Return it to Lambda, which deletes all others."""

    batchItemFailures: list[BatchItemFailure]


class Counts(dict[str, int]):
    """How many messages of a batch ended in each way. It is also a dict, so that a Lambda handler can return it."""

    def __init__(self, handled: int = 0, copies: int = 0, failed: int = 0, not_tried: int = 0) -> None:
        super().__init__(handled=handled, copies=copies, failed=failed, not_tried=not_tried)

    @property
    def handled(self) -> int:
        return self["handled"]

    @property
    def copies(self) -> int:
        """Duplicates, which were skipped."""
        return self["copies"]

    @property
    def ignored(self) -> int:
        """Messages of an ignored type. The dict has this key only if there were any."""
        return self.get("ignored", 0)

    @property
    def failed(self) -> int:
        return self["failed"]

    @property
    def not_tried(self) -> int:
        """An earlier message of their group failed, time ran out, or the database was unavailable."""
        return self["not_tried"]


class BatchFailed(OutboxError):
    """Some messages are unfinished. Let it end the function, so that the queue or the bus delivers the batch again."""

    def __init__(self, counts: Counts, first_failure: str | None = None) -> None:
        super().__init__(counts)
        self.counts = counts
        self._first_failure = first_failure

    def __str__(self) -> str:
        text = f"the batch must be delivered again ({self.counts.failed} failed, {self.counts.not_tried} not tried)"
        return f"{text}; first failure: {self._first_failure}" if self._first_failure else text


@dataclass
class Item:
    record: Any
    ordered_group: tuple[str, ...] | None  # After a failure, no later message of this group is tried.
    is_done: bool = False
    failure: str | None = None  # Its type of error and its id


def require_finished(items: list[Item], counts: Counts) -> None:
    if counts.failed or counts.not_tried:
        raise BatchFailed(counts, next((item.failure for item in items if item.failure), None))


def items_of_queue(event: object) -> list[Item]:
    given = as_mapping(event)
    records = given.get("Records") if isinstance(given, Mapping) else None
    if not isinstance(records, list) or not all(isinstance(it, Mapping) and isinstance(it.get("messageId"), str) for it in records):
        raise TypeError('not an SQS event: expected "Records", each with a "messageId" and a "body"; check the function\'s trigger')
    return [Item(record, _fifo_group(record)) for record in records]


def items_of_queue_or_bus(event: object) -> list[Item]:
    given = as_mapping(event)
    if isinstance(given, Mapping) and "Records" in given and not is_bus_event(given):  # A payload may have the key "Records" too.
        return items_of_queue(given)
    # A bus's events don't name their groups, so one failure holds them all.
    return [Item(record, ("bus",)) for record in bus_events(given, expected="EventBridge events or an SQS event")]


def _fifo_group(record: Mapping[str, Any]) -> tuple[str, str] | None:
    queue, group = record.get("eventSourceARN") or "", (record.get("attributes") or {}).get("MessageGroupId")
    return (queue, group) if queue.endswith(".fifo") and group is not None else None
