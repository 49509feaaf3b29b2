"""Puts a task into the transaction of a driver's own connection, which only `tasks_in` can name."""

from typing import Any

from .._adapters.block import innermost_block
from .._outbox import Outbox
from .._scopes import stack_of
from ._task import ROLLED_BACK, Task


def join_driver(outbox: Outbox, connection: Any, task: Task) -> None:
    """Drivers have no rollback hook, so only an `outbox.transaction()` block can report a dropped task."""
    task.write(outbox, connection)
    if task.is_published:
        return
    origin, block = task.origin, innermost_block(stack_of(connection))
    if block:
        block.if_undone.append(lambda is_in_doubt: origin.report_in_doubt() if is_in_doubt else origin.report_lost(ROLLED_BACK))
    if not (block and block.outermost().commits):
        origin.warn_of_unseen_rollback()
