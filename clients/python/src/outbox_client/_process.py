"""How the application's process forks, freezes and ends. Each of these can stop a background thread."""

import atexit
import functools
import os
import sys
import threading
from collections.abc import Callable
from importlib.util import find_spec
from typing import NoReturn

from ._frames import is_called_from

_is_exiting = False


def is_on_lambda() -> bool:
    return "AWS_LAMBDA_FUNCTION_NAME" in os.environ


@functools.cache
def may_patch_ssl() -> bool:
    """gevent and eventlet may patch `ssl` after the application has loaded. That breaks urllib3 if it is already imported."""
    return any(sys.modules.get(name) or find_spec(name) for name in ("gevent", "eventlet"))


def is_too_early_for_urllib3() -> bool:
    """Whether gunicorn is preloading the application for workers that may patch `ssl`."""
    return "urllib3" not in sys.modules and may_patch_ssl() and is_called_from("gunicorn.arbiter", "setup")


def may_start_thread() -> bool:
    return not _is_in_exit_handler() and not _is_uwsgi_master()


def may_stop_without_notice() -> bool:
    """Whether a background thread may get no more time once the current job or request is done."""
    return _is_pool_worker() or _is_uwsgi_without_threads()


def _is_in_exit_handler() -> bool:
    """Checks the main thread too, because our exit handler never runs if another exit handler registers it."""
    main = threading.main_thread()
    return _is_exiting or (threading.get_ident() == main.ident and not main.is_alive())


def _note_exit() -> None:
    global _is_exiting
    _is_exiting = True


def _is_uwsgi_master() -> bool:
    """uWSGI forks without Python's hooks. A worker can hang on the interpreter's lock if a thread was running at that moment."""
    worker_id = getattr(sys.modules.get("uwsgi"), "worker_id", None)
    return worker_id is not None and worker_id() == 0


def _is_uwsgi_without_threads() -> bool:
    """Before 2.0.27, uWSGI stops all threads between requests, unless it has --enable-threads."""
    return not getattr(sys.modules.get("uwsgi"), "has_threads", True)


def _is_pool_worker() -> bool:
    """The end of `with multiprocessing.Pool()` kills the workers. Celery's have the same name but another class, and call `os._exit`."""
    module = sys.modules.get("multiprocessing.process")
    if module is None:
        return False
    process = module.current_process()
    return isinstance(process, module.BaseProcess) and "PoolWorker" in process.name


def call_in_child(action: Callable[[], None]) -> None:
    """Keeps the action's imports out of this process."""
    child = os.fork()
    if child == 0:
        try:
            action()
        finally:
            os._exit(0)
    os.waitpid(child, 0)


def call_before_exit(action: Callable[[], None]) -> None:
    """The workers of RQ, Celery and multiprocessing end with `os._exit`. It has no hook, so this wraps it."""
    atexit.register(action)
    atexit.register(_note_exit)
    exit_now = os._exit

    @functools.wraps(exit_now)
    def exit_after_action(status: int) -> NoReturn:
        try:
            action()
        finally:
            exit_now(status)

    exit_after_action.__module__ = "os"  # Lets pickle find it.
    vars(os)["_exit"] = exit_after_action
