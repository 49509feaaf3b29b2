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
from ._task import CannotJoin, Join, Origin
from ._worker import is_sent_by_worker


class Database(Protocol):
    def find(self, origin: Origin) -> Join | None:
        """Finds the caller's transaction. Returns None if there is no data to protect, and raises CannotJoin if it is not sure."""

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


def _send_task(app: Celery, earlier_wrapper: Any, /, *args: Any, **options: Any) -> Any:
    method = type(app).send_task  # Looked up now, because tracing libraries and tests patch the class.
    send = earlier_wrapper or (method.__get__(app, type(app)) if hasattr(method, "__get__") else method)
    setup, choice, is_mock = _setups[app], _choice.get(), hasattr(method, "assert_called")
    name = args[0] if args else options.get("name", "")
    is_chosen = options.pop("use_outbox", None)
    if choice and choice.is_open:
        is_chosen = True
    elif is_chosen is None:
        mapped = _mapped_name(name, args[2] if len(args) > 2 else options.get("kwargs"))
        is_chosen = setup.covers(_task_named(app, mapped) if mapped else options.get("task_type") or _task_named(app, name))
    if is_mock or not is_chosen or is_sent_by_worker():
        return send(*args, **options)
    origin = Origin(name, setup.warned_lines, is_strict=setup.is_strict)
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


def _mapped_name(name: str, kwargs: Any) -> str | None:
    """`map`, `starmap` and `chunks` send a built-in task, whose argument is the signature of the application's."""
    signature = kwargs.get("task") if kwargs and name in ("celery.map", "celery.starmap", "celery.chunks") else None
    return signature.get("task") if isinstance(signature, dict) else None


def _task_named(app: Celery, name: str) -> object:
    """None for another service's task. To find a chosen one, this finalizes the app, as any `delay` does."""
    return app.tasks.get(name) if app.finalized or (app.autofinalize and _setups[app].is_opt_in) else None


def _given_producer(options: dict[str, Any]) -> Any:
    return options.get("producer") or options.get("publisher")


def _require_own_sqs(app: Celery, options: dict[str, Any]) -> None:
    broker, producer = app.connection_for_write(), _given_producer(options)  # It connects only when it is used.
    if broker.get_transport_cls().driver_type != "sqs":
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
