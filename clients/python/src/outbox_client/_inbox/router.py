"""Chooses a message's handler by its type."""

import inspect
from collections.abc import Mapping
from functools import partial
from typing import Any, NoReturn

from .._errors import SetupError, UnreadableMessage
from .._transport import unwrap_record
from .database import Database
from .handler import Handler

type Handlers[H: Handler] = H | Mapping[str, H]  # One for every message type, or one for each

_OTHERS = "*"


def ignore(*_: Any) -> Any:
    """In place of a type's handler. It acknowledges the message without an inbox row, so that a later release can handle its replay."""
    raise SetupError("put `ignore` itself into the mapping of handlers, without a call or a decorator")


class Router:
    def __init__(self, handlers: Handlers[Handler]) -> None:
        self._by_type = dict(handlers) if isinstance(handlers, Mapping) else {_OTHERS: handlers}
        if not self._by_type or not all(isinstance(type, str) and callable(it) for type, it in self._by_type.items()):
            raise TypeError('pass a function, or a mapping from message types to functions, such as {"order.placed.v1": bill}')
        if any(_OTHERS in type and type != _OTHERS for type in self._by_type):
            raise ValueError('a message type is not a pattern, so list each one; only "*" alone stands for all others')

    def handler_for(self, message_type: str | None) -> Handler:
        """Without one, the result fails when it is called. So a duplicate of a retired type still passes."""
        handler = self._by_type.get(message_type or _OTHERS, self._by_type.get(_OTHERS))
        # A message that has lost its type on the way may be one that has a handler.
        return partial(_fail, message_type) if handler is None or (handler is ignore and not message_type) else handler

    def ignores_unread(self, record: object) -> bool:
        """Whether the record's attributes show an ignored type. Its body may be in a bucket that this consumer can't read."""
        return ignore in self._by_type.values() and self.handler_for(unwrap_record(record).attributes.get("message_type")) is ignore

    def refuse_async_handlers(self, database: Database) -> None:
        if not database.is_async and any(map(inspect.iscoroutinefunction, self._by_type.values())):
            raise TypeError(f"this inbox can't await a handler; {database.how_to_run_async}")


def _fail(message_type: str | None, *_: object) -> NoReturn:
    if not message_type:
        raise UnreadableMessage("the message has no message_type, so it has no handler", "no_handler")
    raise UnreadableMessage(f"no handler for the message type {message_type!r}; add one, or map the type to `ignore`", "no_handler")
