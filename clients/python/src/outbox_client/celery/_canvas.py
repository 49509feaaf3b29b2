"""Celery sends some built-in tasks on behalf of the application's. This finds the signatures whose `use_outbox` they follow."""

from typing import Any

from .._frames import callers


def signatures_behind(name: str, args: Any, kwargs: Any) -> list[dict[str, Any]]:
    """Empty for an ordinary task."""
    kwargs = kwargs or {}
    match name:
        case "celery.map" | "celery.starmap" | "celery.chunks":
            found = [kwargs.get("task")]
        case "celery.chord_unlock":  # It polls forever if a task of the header was rolled back.
            found = [*(args or ())[1:2], _header_being_sent()]
        case "celery.group":
            found = list(kwargs.get("tasks", ()))
        case "celery.chain":
            found = list(kwargs.get("tasks", ()))[:1]
        case "celery.chord":
            header = kwargs.get("header", ())
            found = [kwargs.get("body"), *([header] if isinstance(header, dict) else header)]
        case _:
            found = []
    return [it for it in found if isinstance(it, dict)]


def _header_being_sent() -> object:
    """`chord_unlock` is sent before the header, and has only its ids. So only the call stack shows the header's tasks."""
    return next((frame.f_locals.get("header") for module, name, frame in callers() if (module, name) == ("celery.canvas", "run")), None)
