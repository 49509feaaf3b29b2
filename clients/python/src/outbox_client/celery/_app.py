"""Wraps an app's `send_task`, through which every task and canvas passes, and chooses between the outbox and the broker."""

import sys
import traceback
from collections.abc import Generator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from importlib import import_module
from typing import Any, Protocol
from weakref import WeakKeyDictionary

from celery import Celery, signals
from celery.local import Proxy

from .._wake import log
from ._canvas import signatures_behind
from ._other_apps import through_set_up_app
from ._task import CannotJoin, Join, Origin
from ._worker import is_sent_by_worker


class Database(Protocol):
    def find(self, origin: Origin) -> Join | None:
        """Finds the caller's transaction. Returns None if there is no data to protect, and raises CannotJoin if it is not sure."""

    def has_transaction(self) -> bool:
        """Whether the caller has one that a task could join. It runs no statement."""

    def given(self, connection: Any) -> Join:
        """The transaction that `tasks_in` names."""


@dataclass
class _Setup:
    database: Database
    is_opt_in: bool
    is_strict: bool
    warned_lines: set[str] = field(default_factory=set)
    has_warned_of_eager_mode: bool = False

    def covers(self, task: object) -> bool:
        return bool(getattr(task, "use_outbox", not self.is_opt_in))


@dataclass
class _Choice:
    connection: Any  # None means the broker.
    is_open: bool = True  # An asyncio task inherits the choice, and may outlive its block.


_choice: ContextVar[_Choice | None] = ContextVar("outbox_client.celery.choice", default=None)
_setups: WeakKeyDictionary[Celery, _Setup] = WeakKeyDictionary()
_copies: WeakKeyDictionary[Celery, str] = WeakKeyDictionary()  # Each unpickled app, and the module that set up its original


@contextmanager
def choose(connection: Any) -> Generator[None]:
    choice = _Choice(connection)
    token = _choice.set(choice)
    try:
        yield
    finally:
        choice.is_open = False
        _choice.reset(token)


def install(app: Celery, database: Database, *, is_opt_in: bool | None, is_strict: bool) -> None:
    """Reads no configuration, because Django's settings may not be loaded yet."""
    if isinstance(app, Proxy):  # celery.current_app
        app = app._get_current_object()
    if app not in _setups:
        app.send_task = partial(_send_task, app, vars(app).get("send_task"))
        # A spawned worker process gets a pickled copy of the app. Celery calls the copy's fixups.
        app.fixups = {*app.fixups, partial(_note_copy, _module_being_imported())}
    if is_opt_in is None:  # A test's call that only adds `strict` must not change which tasks are covered.
        is_opt_in = app in _setups and _setups[app].is_opt_in
    _setups[app] = _Setup(database, is_opt_in, is_strict)
    signals.task_prerun.connect(_before_task)


@through_set_up_app()
def _send_task(app: Celery, earlier_wrapper: Any, /, *args: Any, **options: Any) -> Any:
    method = type(app).send_task  # Looked up now, because tracing libraries and tests patch the class.
    send = earlier_wrapper or (method.__get__(app, type(app)) if hasattr(method, "__get__") else method)
    setup, choice, is_mock = _setups[app], _choice.get(), hasattr(method, "assert_called")
    call = options | dict(zip(("name", "args", "kwargs"), args, strict=False))
    name = call.get("name", "")
    is_chosen = True if choice and choice.is_open else _is_chosen(app, name, call.get("args"), call.get("kwargs"), options)
    options.pop("use_outbox", None)
    if is_mock or is_chosen is False or is_sent_by_worker():
        return send(*args, **options)

    origin = Origin(name, setup.warned_lines, is_strict=setup.is_strict, is_in_tasks_in=bool(choice and choice.is_open))
    if is_chosen is None:
        if setup.database.has_transaction():
            origin.warn_of_unknown_name()
        return send(*args, **options)

    try:
        if choice and choice.is_open:
            join = None if choice.connection is None else setup.database.given(choice.connection)
        else:
            join = setup.database.find(origin)
        if join:
            _require_own_sqs(app, options)
    except CannotJoin as reason:
        origin.warn(reason)
        join = None
    if join is None:
        return send(*args, **options)

    from ._producer import outbox_producer  # Not earlier: it imports urllib3, which must wait until gevent has patched ssl.

    with outbox_producer(app, _given_producer(options), origin, join) as producer:
        return send(*args, **options | {"producer": producer, "connection": None})


def _is_chosen(app: Celery, name: str, args: Any, kwargs: Any, options: dict[str, Any]) -> bool | None:
    """None if that depends on the option of a task that this process doesn't know."""
    if options.get("use_outbox") is not None:
        return bool(options["use_outbox"])
    if signatures := signatures_behind(name, args, kwargs):
        answers = {_is_chosen(app, it.get("task", ""), it.get("args"), it.get("kwargs"), it.get("options") or {}) for it in signatures}
        return True if True in answers else None if None in answers else False
    task = options.get("task_type") or _task_named(app, name)
    return None if task is None and _setups[app].is_opt_in else _setups[app].covers(task)


def _task_named(app: Celery, name: str) -> object:
    """None for another service's task. To find a chosen one, this finalizes the app, as any `delay` does."""
    return app.tasks.get(name) if app.finalized or (app.autofinalize and _setups[app].is_opt_in) else None


def _given_producer(options: dict[str, Any]) -> Any:
    return options.get("producer") or options.get("publisher")


def _require_own_sqs(app: Celery, options: dict[str, Any]) -> None:
    broker, producer = app.connection_for_write(), _given_producer(options)  # It connects only when it is used.
    kind = broker.get_transport_cls().driver_type
    if kind != "sqs" and not (kind == "memory" and _setups[app].is_strict):  # In a test, no other task should reach a real queue.
        raise CannotJoin("the app's broker is not SQS")
    given = options.get("connection") or (producer and producer.connection)
    if given and _address(given) != _address(broker):
        raise CannotJoin("it is for another broker than the app's own")


def _address(broker: Any) -> list[object]:
    return [broker.as_uri(), *map(broker.transport_options.get, ("region", "queue_name_prefix", "predefined_queues"))]


def _module_being_imported() -> str:
    frames = (frame for frame, _ in traceback.walk_stack(sys._getframe()) if frame.f_code.co_name == "<module>")
    return next((frame.f_globals.get("__name__", "__main__") for frame in frames), "__main__")


def _note_copy(module: str, app: Celery) -> None:
    _copies[app] = module
    signals.task_prerun.connect(_before_task)


def _before_task(task: Any, **_: object) -> None:
    while _copies:
        _set_up_copy(*_copies.popitem())
    setup = _setups.get(task.app)
    if setup and setup.covers(task) and task.app.conf.task_always_eager and not setup.has_warned_of_eager_mode:
        setup.has_warned_of_eager_mode = True
        log.warning("task_always_eager is set, so tasks skip the outbox and run before the commit")


def _set_up_copy(copy: Celery, module: str) -> None:
    """An engine can't be pickled. So the module sets up its app again, and the copy takes the same setup."""
    import_module(module)
    originals = [setup for app, setup in _setups.items() if app.main == copy.main or len(_setups) == 1]
    if copy in _setups:  # The module has set up the current app, which is this copy.
        return
    if len(originals) == 1:
        install(copy, originals[0].database, is_opt_in=originals[0].is_opt_in, is_strict=originals[0].is_strict)
    else:
        log.warning("tasks skip the outbox in this spawned process: importing %s must set it up, for one app of this name", module)
