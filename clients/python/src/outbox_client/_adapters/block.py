"""Remembers the wakes that an `outbox.transaction()` block owes, for drivers without a commit hook."""

from functools import cache

from .._wake import Waker, log

# The innermost open block, by the id() of its connection.
_open_blocks: dict[int, "Block"] = {}


class Block:
    """Enter it around the driver's own block, and set `succeeded` last inside that one.

    `commits` is False if the driver's block is only a savepoint.
    """

    def __init__(self, connection: object, *, commits: bool) -> None:
        self.succeeded = False
        self.wakers: set[Waker] = set()
        self._connection = connection
        self._commits = commits
        self._outer = _open_blocks.get(id(connection))

    def __enter__(self) -> "Block":
        _open_blocks[id(self._connection)] = self
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        if self._outer:
            _open_blocks[id(self._connection)] = self._outer
        else:
            del _open_blocks[id(self._connection)]
        if error_type or not self.succeeded:
            return
        for waker in self.wakers:
            if self._commits:
                waker.wake()
            else:
                wake_after_block(self._connection, waker)


def is_in_block(connection: object) -> bool:
    return id(connection) in _open_blocks


def wake_after_block(connection: object, waker: Waker) -> None:
    if block := _open_blocks.get(id(connection)):
        block.wakers.add(waker)
    else:
        _warn_once()


@cache
def _warn_once() -> None:
    log.warning(
        "this transaction was not opened by outbox.transaction(), so its commit won't wake the relay; "
        "ignore this if you call outbox.wake() after the commit"
    )
