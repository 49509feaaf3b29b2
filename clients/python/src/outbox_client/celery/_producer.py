"""A kombu producer that enqueues. kombu's own SQS channel builds the request, so a worker gets the body that it always got."""

import json
import time
from collections.abc import Callable, Generator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any
from uuid import UUID

from celery import Celery
from celery.utils.time import maybe_iso8601, maybe_make_aware
from kombu import Connection, Producer, serialization
from kombu.transport import SQS

from .._errors import MessageRefused
from .._message import Message, message_id_for
from ._task import Join, Task, cannot_join

_SQS_DEDUPLICATION_SECONDS = 300


@contextmanager
def outbox_producer(app: Celery, given: Producer | None, join: Join) -> Generator[Producer]:
    def publish_to_broker(body: object, options: dict[str, Any]) -> None:
        with app.producer_or_acquire(given) as producer:
            producer.publish(body, **options)

    with Connection(transport=_Transport, transport_options=app.connection_for_write().transport_options) as connection:
        yield _Producer(connection.default_channel, join, publish_to_broker)
    given = None  # It may be back in its pool when a waiting task needs one.


class _Channel(SQS.Channel):
    """Stands in for its own SQS client, and never calls AWS. In its requests, the queue's name stands in for the URL."""

    supports_fanout = False

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        self.requests: list[dict[str, Any]] = []
        super().__init__(*args, **kwargs)

    def sqs(self, queue: str | None = None) -> _Channel:
        return self

    def send_message(self, **request: Any) -> None:
        self.requests.append(request)

    def _new_queue(self, queue: str, **_: object) -> str:
        name: str = self.canonical_queue_name(queue)
        if self.predefined_queues and name not in self.predefined_queues:
            raise cannot_join(f"the queue {name!r} is not in predefined_queues")
        return name

    def _update_queue_cache(self, queue_name_prefix: str) -> None:
        """The relay knows the URLs."""

    def _size(self, queue: str) -> int:
        return 0  # Declaring a queue asks for its size, which a producer ignores.


class _Transport(SQS.Transport):
    Channel = _Channel


class _Producer(Producer):
    """Serves one call of `send_task`."""

    def __init__(self, channel: _Channel, join: Join, publish_to_broker: Callable[..., None]) -> None:
        super().__init__(channel, auto_declare=False)
        self._join = join
        self._publish_to_broker = publish_to_broker

    def publish(self, body: Any, **options: Any) -> None:
        fields = body if isinstance(body, dict) else options["headers"]  # Celery's protocol 1 has these fields in the body.
        if "task" not in fields:
            return  # The event task-sent. Celery has no events on SQS.
        # Serialized now, because the arguments may change before a waiting task is sent.
        options["content_type"], options["content_encoding"], body = serialization.dumps(body, options.get("serializer"))
        super().publish(body, **options | {"retry": False})
        if not self.channel.requests:
            raise cannot_join("its route leads to no queue, as for a broadcast")
        messages = [_message(fields, request, options) for request in self.channel.requests]
        self._join(Task(messages, partial(self._publish_to_broker, body, options)))


def _message(fields: dict[str, Any], request: dict[str, Any], options: dict[str, Any]) -> Message:
    return Message(
        request["QueueUrl"],
        fields["task"],
        request["MessageBody"],
        message_group=request.get("MessageGroupId"),
        message_id=_message_id(fields["task"], request) if "MessageDeduplicationId" in options else None,
        headers={name: _header(value) for name, value in request.get("MessageAttributes", {}).items()},
        available_at=_available_at(fields["eta"], request.get("DelaySeconds")),
        correlation_id=fields["id"],
        content_type="text/plain",
    )


def _message_id(task_name: str, request: dict[str, Any]) -> UUID | None:
    """The outbox remembers an id for days. With the period in the id, it never drops a task that SQS would have accepted."""
    if "MessageDeduplicationId" not in request:  # Not a FIFO queue
        return None
    period = int(time.time()) // _SQS_DEDUPLICATION_SECONDS
    return message_id_for(task_name, f"{period} {request['MessageGroupId']} {request['MessageDeduplicationId']}")


def _header(attribute: dict[str, Any]) -> Any:
    kind, text = attribute.get("DataType"), attribute.get("StringValue", "")
    if kind == "String":
        return text
    if kind == "Number":
        with suppress(ValueError):
            number = json.loads(text)
            if str(number) == text:
                return number
    raise MessageRefused("a task's message_attributes may hold only a String, or a Number as Python prints it", "headers")


def _available_at(eta: str | None, delay_seconds: int | None) -> datetime | None:
    times: list[datetime] = []
    if eta:
        times.append(maybe_make_aware(maybe_iso8601(eta)))  # As the worker reads it.
    if delay_seconds:
        times.append(datetime.now(UTC) + timedelta(seconds=delay_seconds))
    return max(times, default=None)
