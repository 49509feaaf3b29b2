"""Calls a handler in its message's trace, and refuses a result that shows unfinished work."""

import asyncio
import inspect
import sys
import threading
from collections.abc import Callable, Generator
from concurrent.futures import Future
from contextlib import contextmanager
from typing import Any

from .._consumer import ReceivedMessage
from .._errors import NotCommitted
from .._message import trace_propagator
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


@contextmanager
def in_trace_of(message: ReceivedMessage) -> Generator[None]:
    """Makes the producer's span the parent of the handler's spans and messages."""
    if "opentelemetry.trace" not in sys.modules or "traceparent" not in message.attributes:
        yield
        return
    from opentelemetry import context, trace

    current = context.get_current()
    extracted = trace_propagator().extract(message.attributes, current)
    # An instrumented poller may have opened its own span in that trace.
    is_in_trace = len({trace.get_current_span(it).get_span_context().trace_id for it in (current, extracted)}) == 1
    token = context.attach(current if is_in_trace else extracted)
    try:
        yield
    finally:
        context.detach(token)
