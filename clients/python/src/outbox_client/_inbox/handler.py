"""Calls a handler, and refuses a result that shows unfinished work."""

import asyncio
import inspect
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from .._errors import NotCommitted
from .database import Database

Handler = Callable[..., Any]


async def call_handler(handler: Handler, *arguments: object, database: Database) -> None:
    result = handler(*arguments)
    if database.is_async:
        if not inspect.isawaitable(result):  # It could not await its statements.
            raise NotCommitted("AsyncInbox needs a handler that is an async def, without yield")
        result = await result
        while inspect.iscoroutine(result) or asyncio.isfuture(result):  # As after `return connection.execute(...)`
            result = await result
    elif inspect.isawaitable(result):
        _abandon(result)
        raise NotCommitted(f"the handler returned an awaitable, so its work has not run; {database.how_to_run_async}")

    if unfinished := [it for it in (result if isinstance(result, list | tuple | set) else [result]) if _is_unfinished(it)]:
        for it in unfinished:
            _abandon(it)
        raise NotCommitted(f"the handler returned a {type(unfinished[0]).__name__}; it must finish its work before it returns")


def _is_unfinished(result: object) -> bool:
    if isinstance(result, Future | asyncio.Future):
        return not result.done() or result.cancelled() or result.exception() is not None
    if isinstance(result, threading.Thread):
        return result.is_alive()
    return inspect.iscoroutine(result) or inspect.isgenerator(result) or inspect.isasyncgen(result) or isinstance(result, map | filter)


def _abandon(result: object) -> None:
    if inspect.iscoroutine(result) or inspect.isgenerator(result):
        result.close()
    elif isinstance(result, Future | asyncio.Future):
        result.cancel()
