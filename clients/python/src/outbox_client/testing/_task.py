"""Reads a task's arguments from its message, as a worker does."""

import json
from base64 import b64decode
from typing import Any

Arguments = tuple[list[Any], dict[str, Any]] | tuple[None, None]


def arguments_in(body: bytes) -> Arguments:
    """Reads Celery's messages, and those of the recipe in examples/django-tasks/README.md."""
    arguments = celerys_arguments_in(body)
    return _recipes_arguments_in(body) if arguments[0] is None else arguments


def celerys_arguments_in(body: bytes) -> Arguments:
    try:
        envelope = json.loads(body if body.startswith(b"{") else b64decode(body, validate=True))
        content_type, encoding, headers = envelope["content-type"], envelope["content-encoding"], envelope["headers"]
        data = b64decode(envelope["body"])
    except ValueError, LookupError, TypeError:
        return None, None
    from kombu import compression, serialization

    if "compression" in headers:
        data = compression.decompress(data, headers["compression"])
    task = serialization.loads(data, content_type, encoding, accept=[content_type])
    args, kwargs = (task["args"], task["kwargs"]) if isinstance(task, dict) else task[:2]  # Celery's protocols 1 and 2
    return list(args), kwargs


def _recipes_arguments_in(body: bytes) -> Arguments:
    """The payload may have more keys, because users change their copy of the recipe."""
    try:
        payload = json.loads(body)
        json.dumps(payload, allow_nan=False)  # Python also reads NaN, which is not JSON.
    except ValueError, RecursionError:
        return None, None
    match payload:
        case {"args": list(args), "kwargs": dict(kwargs)}:
            return args, kwargs
        case _:
            return None, None
