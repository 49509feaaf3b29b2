"""Reads a Celery task's arguments from its message, as a worker does."""

import json
from base64 import b64decode
from typing import Any


def arguments_in(body: bytes) -> tuple[list[Any], dict[str, Any]] | tuple[None, None]:
    try:
        envelope = json.loads(body if body.startswith(b"{") else b64decode(body, validate=True))
        content_type, encoding, headers = envelope["content-type"], envelope["content-encoding"], envelope["headers"]
        data = b64decode(envelope["body"])
    except (ValueError, LookupError, TypeError):
        return None, None
    from kombu import compression, serialization

    if "compression" in headers:
        data = compression.decompress(data, headers["compression"])
    task = serialization.loads(data, content_type, encoding, accept=[content_type])
    args, kwargs = (task["args"], task["kwargs"]) if isinstance(task, dict) else task[:2]  # Celery's protocols 1 and 2
    return list(args), kwargs
