"""Warns of a task with `use_outbox=True` that is sent through an app which is not set up."""

from collections.abc import Generator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

from celery import _state, signals

from .._wake import log

_is_set_up: ContextVar[bool] = ContextVar("outbox_client.celery.is_set_up", default=False)
_warned_names: set[str] = set()


@contextmanager
def through_set_up_app() -> Generator[None]:
    token = _is_set_up.set(True)
    try:
        yield
    finally:
        _is_set_up.reset(token)


def _before_publish(sender: str, properties: dict[str, Any] | None = None, **_: object) -> None:
    if _is_set_up.get() or sender in _warned_names:
        return
    is_chosen = (properties or {}).get("use_outbox")
    if is_chosen is None:  # The signal doesn't name its app, and the public `tasks` would finalize the others.
        is_chosen = any(getattr(app._tasks.get(sender), "use_outbox", False) for app in list(_state._get_active_apps()))
    if is_chosen:
        _warned_names.add(sender)
        log.warning("the task %r skips the outbox, because its Celery app is not set up: call use_django or use_sqlalchemy for it", sender)


signals.before_task_publish.connect(_before_publish)
