"""Recognises the tasks that a worker sends to continue its work. They must not join a transaction of the running task.

`retry` and `replace` raise after they have sent, which rolls that transaction back. Callbacks and a chain's next step are sent after the
task has ended, so nothing would commit a transaction that it left open. Celery doesn't mark these calls, so this reads the call stack.
"""

from itertools import pairwise

from .._frames import callers

_TRACER = "celery.app.trace"  # Runs a task, and then its callbacks.
_SENDERS_OF_CALLBACKS = (_TRACER, "celery.app.amqp", "celery.app.builtins", "celery.backends.")
_SENDING_FUNCTIONS = {"celery.app.task": ("retry", "replace"), "celery.app.builtins": ("chunks", "chord")}


def is_sent_by_worker() -> bool:
    for (module, function, _), (caller, _, _) in pairwise(callers()):
        if module == _TRACER:
            break
        sends_signature = module == "celery.canvas" and function in ("apply_async", "delay")
        if function in _SENDING_FUNCTIONS.get(module, ()) or (sends_signature and caller.startswith(_SENDERS_OF_CALLBACKS)):
            return True
    return False
