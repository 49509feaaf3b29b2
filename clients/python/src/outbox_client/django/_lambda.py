"""Makes each request on Lambda wait for its wakes, because Lambda freezes the process after the response."""

import functools
from collections.abc import AsyncIterable, AsyncIterator, Iterable, Iterator
from typing import Any

from django.core.handlers.wsgi import WSGIHandler
from django.core.signals import request_finished
from django.http import FileResponse

from .._process import is_on_lambda
from .._wake import flush, flush_after


@functools.cache  # Django may call an app's `ready` several times.
def flush_after_requests() -> None:
    request_finished.connect(_flush_on_lambda)
    if is_on_lambda():
        _wrap_wsgi_handler()


def _flush_on_lambda(**_: object) -> None:
    if is_on_lambda():
        flush()


def _wrap_wsgi_handler() -> None:
    """Django sends `request_finished` when the response is closed. Some WSGI adapters, such as serverless-wsgi, never close it."""
    call = WSGIHandler.__call__

    @flush_after
    @functools.wraps(call)
    def flushing(*args: Any, **kwargs: Any) -> Any:
        response: Any = call(*args, **kwargs)
        # A view's generator runs later, and may commit too.
        if getattr(response, "streaming", False) and not isinstance(response, FileResponse):
            wrap = _flush_after_async_stream if getattr(response, "is_async", False) else _flush_after_stream
            response.streaming_content = wrap(response.streaming_content)
        return response

    WSGIHandler.__call__ = flushing  # type: ignore[method-assign]


def _flush_after_stream(chunks: Iterable[bytes]) -> Iterator[bytes]:
    try:
        yield from chunks
    finally:
        flush()


async def _flush_after_async_stream(chunks: AsyncIterable[bytes]) -> AsyncIterator[bytes]:
    try:
        async for chunk in chunks:
            yield chunk
    finally:
        flush()
