"""A task that Celery has published, and how it is written to the outbox."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from .. import _calls
from .._adapters import sync_adapter_for
from .._errors import MessageRefused, NotInTransaction
from .._message import Message, Options
from .._outbox import Outbox

FAILED = "its transaction has failed"


def cannot_join(reason: str) -> NotInTransaction:
    return NotInTransaction(f"the task can't commit with its data: {reason}. To send it anyway, use `with send_directly():`")


@dataclass
class Task:
    messages: list[Message]  # One for each of its queues, which is usually one
    send_directly: Callable[[], None]

    def write(self, outbox: Outbox, connection: Any) -> bool:
        """Returns False, and stores nothing, if the transaction is read-only."""
        return all(sync_adapter_for(connection).run(_enqueue(it), outbox._schema, outbox._waker) for it in self.messages)


Join = Callable[[Task], None]  # Puts a task into one transaction.


def join_connection(outbox: Outbox, connection: Any, task: Task) -> None:
    """For Django and the bare drivers. A read-only transaction has no data that the task could outlive."""
    if not task.write(outbox, connection):
        task.send_directly()


def _enqueue(message: Message) -> _calls.Call[int]:
    call = _calls.enqueue(message)
    arguments = dict.fromkeys(sorted(Options.__optional_keys__)) | call.make_arguments()
    return replace(call, name="enqueue_task", arguments=arguments, read=_read_id, pattern=".+", needs_wake=bool)


def _read_id(text: str) -> int:
    """0 if the transaction is read-only."""
    if not text.isdecimal() and text != "read_only":
        raise MessageRefused(f"the task's {text}", text.partition(" ")[0])
    return int(text) if text.isdecimal() else 0
