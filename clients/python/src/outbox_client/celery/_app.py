"""Wraps an app's `send_task`, through which every task and canvas passes, and chooses between the outbox and the broker."""

from collections.abc import Callable, Generator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import cache, partial
from importlib import import_module
from typing import Any, Protocol
from weakref import WeakKeyDictionary

from celery import Celery, signals
from celery.local import Proxy

from .._errors import NotInTransaction, SetupError
from .._frames import callers, is_called_from
from .._wake import log
from ._canvas import signatures_behind
from ._other_apps import warn_if_not_set_up
from ._task import Join, cannot_join
from ._worker import is_sent_by_worker

_NEEDS_OPT_IN = (
    "use_sqlalchemy needs opt_in=True, because SQLAlchemy has no current transaction that a task could join by itself. "
    "Pass it, and put `with tasks_in(session):` around the code whose tasks must commit with their data"
)
_LIBRARIES = ("outbox_client", "celery", "kombu", "django", "sqlalchemy", "asgiref", "anyio", "starlette", "fastapi")
_WRAPPERS = ("sentry_sdk", "ddtrace", "opentelemetry", "newrelic", "wrapt", "contextlib", "concurrent", "threading")


class Database(Protocol):
    needs_opt_in: bool

    def find(self) -> Join | None:
        """The caller's transaction, or None if there is no data to protect. Otherwise it raises NotInTransaction."""

    def has_transaction(self) -> bool:
        """Whether the caller has one open. It runs no statement."""

    def given(self, connection: Any) -> Join | None:
        """The transaction that `tasks_in` names."""


@dataclass
class _Setup:
    database: Database
    is_opt_in: bool
    is_strict: bool
    warn_once: Callable[[str], None] = field(default_factory=lambda: cache(log.warning))

    def covers(self, task: object) -> bool:
        return bool(getattr(task, "use_outbox", not self.is_opt_in))


@dataclass
class _Choice:
    connection: Any  # None means the broker.
    is_open: bool = True  # An asyncio task inherits the choice, and may outlive its block.


_choice: ContextVar[_Choice | None] = ContextVar("outbox_client.celery.choice", default=None)
_setups: WeakKeyDictionary[Celery, _Setup] = WeakKeyDictionary()
_copies: WeakKeyDictionary[Celery, str] = WeakKeyDictionary()  # Each unpickled app, and the module that set up its original

signals.before_task_publish.connect(warn_if_not_set_up)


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
    if is_opt_in is None:  # A test's call that only adds `strict` must not change which tasks are covered.
        is_opt_in = app in _setups and _setups[app].is_opt_in
    if database.needs_opt_in and not is_opt_in:
        raise SetupError(_NEEDS_OPT_IN)
    if app not in _setups:
        app.send_task = partial(_send_task, app, vars(app).get("send_task"))
        # A spawned worker process gets a pickled copy of the app. Celery calls the copy's fixups.
        app.fixups = {*app.fixups, partial(_note_copy, _module_being_imported())}
    _setups[app] = _Setup(database, is_opt_in, is_strict)
    signals.task_prerun.connect(_before_task)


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

    if is_chosen is None:
        if setup.database.has_transaction():  # No error, because the task may well be another service's.
            setup.warn_once(
                f"the task {name!r} skips the outbox, because this process doesn't know its use_outbox. "
                "Import its module, or pass use_outbox=True or False in the call"
            )
        return send(*args, **options)

    join = _transaction_for(setup.database, choice)  # Before the broker's kind, so that a mistake shows with every broker.
    if join and (reason := _why_not_own_sqs(app, options)):
        if setup.is_strict:
            raise cannot_join(reason)
        setup.warn_once(f"{_callers_line()}: the task {name!r} skips the outbox, so it doesn't commit or roll back with its data: {reason}")
        join = None
    if join is None:
        return send(*args, **options)

    from ._producer import outbox_producer  # Not earlier: it imports urllib3, which must wait until gevent has patched ssl.

    with outbox_producer(app, _given_producer(options), join) as producer:
        return send(*args, **options | {"producer": producer, "connection": None})


def _transaction_for(database: Database, choice: _Choice | None) -> Join | None:
    if choice and choice.is_open:
        return None if choice.connection is None else database.given(choice.connection)
    try:
        return database.find()
    except NotInTransaction:
        if is_called_from("celery.beat") or is_called_from("celery.bin.call"):  # They have no data to wait for.
            return None
        raise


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


def _why_not_own_sqs(app: Celery, options: dict[str, Any]) -> str | None:
    broker, producer = app.connection_for_write(), _given_producer(options)  # It connects only when it is used.
    kind = broker.get_transport_cls().driver_type
    if kind != "sqs" and not (kind == "memory" and _setups[app].is_strict):  # In a test, no other task should reach a real queue.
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
    signals.task_prerun.connect(_before_task)


def _before_task(task: Any, **_: object) -> None:
    while _copies:
        _set_up_copy(*_copies.popitem())
    setup = _setups.get(task.app)
    if setup and setup.covers(task) and task.app.conf.task_always_eager:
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
