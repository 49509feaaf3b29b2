"""Warns of a task with `use_outbox=True` that is sent through an app which is not set up."""

from functools import cache
from typing import Any

from celery import _state

from .._frames import is_called_from
from .._wake import log

_warn_once = cache(log.warning)


def warn_if_not_set_up(sender: str, properties: dict[str, Any] | None = None, **_: object) -> None:
    is_chosen = (properties or {}).get("use_outbox")
    if is_chosen is None:  # The signal doesn't name its app, and the public `tasks` would finalize the others.
        is_chosen = any(getattr(app._tasks.get(sender), "use_outbox", False) for app in list(_state._get_active_apps()))
    if is_chosen and not is_called_from("outbox_client.celery._app", "_send_task"):
        _warn_once("the task %r skips the outbox, because its Celery app is not set up: call use_django or use_sqlalchemy for it", sender)
