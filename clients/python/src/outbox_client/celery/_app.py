"""Wraps an app's `send_task`, through which every task and canvas passes, and chooses between the outbox and the broker."""

from collections.abc import Callable, Generator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from enum import IntEnum
from functools import cache, partial, wraps
from importlib import import_module
from typing import Any, Protocol
from weakref import WeakKeyDictionary

from celery import Celery, signals
from celery.local import Proxy

from .._errors import NotCommitted, SetupError
from .._frames import callers, is_called_from
from .._handling import running_handler
from .._wake import log
from ._canvas import signatures_behind
from ._task import Join, cannot_join
from ._worker import is_sent_by_worker

_IN_HANDLER = (
    "the task {!r} would leave before the handler's changes are committed, and again at each retry. To send it through the outbox, "
    "put `with tasks_in(...):` around its call, and give the relay a destination for its queue. Otherwise use `with send_directly():`"
)
_LIBRARIES = ("outbox_client", "celery", "kombu", "django", "sqlalchemy", "asgiref", "anyio", "starlette", "fastapi")
_WRAPPERS = ("sentry_sdk", "ddtrace", "opentelemetry", "newrelic", "wrapt", "contextlib", "concurrent", "threading")


class Database(Protocol):
    def find(self) -> Join:
        """The caller's transaction, or one of the task's own. Otherwise it raises NotInTransaction."""

    def has_transaction(self) -> bool:
        """Whether the caller has one open. It runs no statement."""

    def given(self, connection: Any) -> Join:
        """The transaction that `tasks_in` names."""


class _Wish(IntEnum):
    """What a task's `use_outbox` says. A task that stands for several has the highest of their wishes."""

    BROKER, UNSAID, UNKNOWN_TASK, OUTBOX = range(4)


@dataclass
class _Setup:
    database: Database | None  # None for an app that is not set up
    is_opt_in: bool
    is_strict: bool
    warn_once: Callable[[str], None] = field(default_factory=lambda: cache(log.warning))


@dataclass
class _Choice:
    connection: Any  # None means the broker.
    is_open: bool = True  # An asyncio task inherits the choice, and may outlive its block.


_choice: ContextVar[_Choice | None] = ContextVar("outbox_client.celery.choice", default=None)
_setups: WeakKeyDictionary[Celery, _Setup] = WeakKeyDictionary()
_copies: WeakKeyDictionary[Celery, str] = WeakKeyDictionary()  # Each unpickled app, and the module that set up its original
_not_set_up = _Setup(None, is_opt_in=True, is_strict=False)
_celerys_send_task = Celery.send_task


@wraps(_celerys_send_task)
def _send_task_of_any_app(app: Celery, /, *args: Any, **options: Any) -> Any:
    send = partial(_celerys_send_task, app)
    return send(*args, **options) if app in _setups else _route(app, _not_set_up, send, args, options)


Celery.send_task = _send_task_of_any_app  # A signal's receiver can't refuse a task.


@contextmanager
def choose(connection: Any) -> Generator[None]:
    choice = _Choice(connection)
    token = _choice.set(choice)
    try:
        yield
    finally:
        choice.is_open = False
        _choice.reset(token)


def install(app: Celery, database: Database | None, *, is_opt_in: bool | None, is_strict: bool) -> None:
    """Reads no configuration, because Django's settings may not be loaded yet."""
    if isinstance(app, Proxy):  # celery.current_app
        app = app._get_current_object()
    if is_opt_in is None:  # A test's call that only adds `strict` must not change which tasks are covered.
        is_opt_in = app in _setups and _setups[app].is_opt_in
    if app not in _setups:
        app.send_task = partial(_send_task, app, vars(app).get("send_task"))
        # A spawned worker process gets a pickled copy of the app. Celery calls the copy's fixups.
        app.fixups = {*app.fixups, partial(_note_copy, _module_being_imported())}
    _setups[app] = _Setup(database, is_opt_in, is_strict)


def _send_task(app: Celery, earlier_wrapper: Any, /, *args: Any, **options: Any) -> Any:
    method = type(app).send_task  # Looked up now, because tracing libraries and tests patch the class.
    send = earlier_wrapper or (method.__get__(app, type(app)) if hasattr(method, "__get__") else method)
    return _route(app, _setups[app], send, args, options)


def _route(app: Celery, setup: _Setup, send: Callable[..., Any], args: tuple[Any, ...], options: dict[str, Any]) -> Any:
    call = options | dict(zip(("name", "args", "kwargs"), args, strict=False))
    name, is_mock = call.get("name", ""), hasattr(type(app).send_task, "assert_called")
    join = None if is_mock else _transaction_for(app, setup, name, call)  # First, so that a mistake shows with every broker.
    options.pop("use_outbox", None)
    if join and (reason := _why_not_own_sqs(app, setup, options)):
        if setup.is_strict:
            raise cannot_join(reason)
        setup.warn_once(f"{_callers_line()}: the task {name!r} skips the outbox, so it doesn't commit or roll back with its data: {reason}")
        join = None
    if join is None:
        return send(*args, **options)

    from ._producer import outbox_producer  # Not earlier: it imports urllib3, which must wait until gevent has patched ssl.

    with outbox_producer(app, _given_producer(options), join) as producer:
        return send(*args, **options | {"producer": producer, "connection": None})


def _transaction_for(app: Celery, setup: _Setup, name: str, call: dict[str, Any]) -> Join | None:
    """None means the broker."""
    choice, handling, database = _choice.get(), running_handler(), setup.database
    if choice and choice.is_open:
        if choice.connection is None or is_sent_by_worker():
            return None
        return database.given(choice.connection) if database else _refuse_other_app
    wish = _wish_of(app, setup, name, call.get("args"), call.get("kwargs"), call)
    if wish is _Wish.BROKER or (wish is _Wish.UNSAID and not handling) or is_sent_by_worker():
        return None
    if is_called_from("celery.beat") or is_called_from("celery.bin.call"):  # They have no data to wait for.
        return None
    if wish is _Wish.OUTBOX:
        return database.find() if database else _refuse_other_app
    if handling:
        handling.refusal = NotCommitted(_IN_HANDLER.format(name))
        raise handling.refusal
    if database and database.has_transaction():
        raise cannot_join(f"this process doesn't know the task {name!r}, so import its module, or pass use_outbox=True or False")
    return None


def _refuse_other_app(_: object) -> None:
    raise SetupError("the task's Celery app is not set up: call use_django or use_sqlalchemy for it, or use `with send_directly():`")


def _wish_of(app: Celery, setup: _Setup, name: str, args: Any, kwargs: Any, options: dict[str, Any]) -> _Wish:
    if (said := options.get("use_outbox")) is None:
        if tasks := signatures_behind(name, args, kwargs):
            return max(_wish_of(app, setup, it.get("task", ""), it.get("args"), it.get("kwargs"), it.get("options") or {}) for it in tasks)
        # To find a chosen task, this finalizes the app, as any `delay` does.
        task = options.get("task_type") or (app.tasks.get(name) if app.finalized or (app.autofinalize and setup.is_opt_in) else None)
        if (said := getattr(task, "use_outbox", None if setup.is_opt_in else True)) is None:
            return _Wish.UNKNOWN_TASK if task is None else _Wish.UNSAID
    return _Wish.OUTBOX if said else _Wish.BROKER


def _given_producer(options: dict[str, Any]) -> Any:
    return options.get("producer") or options.get("publisher")


def _why_not_own_sqs(app: Celery, setup: _Setup, options: dict[str, Any]) -> str | None:
    broker, producer = app.connection_for_write(), _given_producer(options)  # It connects only when it is used.
    kind = broker.get_transport_cls().driver_type
    if kind != "sqs" and not (kind == "memory" and setup.is_strict):  # In a test, no other task should reach a real queue.
        return "the app's broker is not SQS"
    given = options.get("connection") or (producer and producer.connection)
    return "it is for another broker than the app's own" if given and _address(given) != _address(broker) else None


def _address(broker: Any) -> list[object]:
    return [broker.as_uri(), *map(broker.transport_options.get, ("region", "queue_name_prefix", "predefined_queues"))]


def _callers_line() -> str:
    frames = (frame for module, _, frame in callers() if module.partition(".")[0] not in _LIBRARIES + _WRAPPERS)
    return next((f"{frame.f_code.co_filename}:{frame.f_lineno}" for frame in frames), "a library")


def _module_being_imported() -> str:
    return next((module for module, function, _ in callers() if module and function == "<module>"), "__main__")


def _note_copy(module: str, app: Celery) -> None:
    _copies[app] = module


@signals.task_prerun.connect  # type: ignore[untyped-decorator]
def _before_task(task: Any, **_: object) -> None:
    while _copies:
        _set_up_copy(*_copies.popitem())
    setup = _setups.get(task.app)
    if setup and getattr(task, "use_outbox", not setup.is_opt_in) and task.app.conf.task_always_eager:
        setup.warn_once("task_always_eager is set, so tasks skip the outbox and run before the commit")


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
