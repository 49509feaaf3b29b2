"""Wakes the relay after a commit. Copy this file, and set OUTBOX_WAKE_QUEUE_URL."""

import functools
import logging
import os
import threading
import time
from typing import Any

import boto3
from botocore.config import Config

_QUEUE_URL = os.environ.get("OUTBOX_WAKE_QUEUE_URL")
_log = logging.getLogger(__name__)
_lock = threading.Lock()
_wanted = False
_next_send = 0.0
_sender: threading.Thread | None = None


def wake() -> None:
    """Returns at once and never raises. Calls during a send share one more wake after it."""
    global _wanted, _sender
    if not _QUEUE_URL:
        return
    with _lock:
        _wanted = True
        if _sender and _sender.is_alive():  # A forked child inherits a dead thread.
            return
        thread = threading.Thread(target=_send_while_wanted, daemon=False)  # Python waits for it at exit.
        try:
            thread.start()
            _sender = thread
        except RuntimeError as error:
            _log.warning("could not wake the relay: %s", type(error).__name__)


def flush() -> None:
    """Waits up to two seconds for pending wakes. Call it before a Lambda handler returns."""
    if sender := _sender:
        sender.join(timeout=2)


def _send_while_wanted() -> None:
    global _wanted, _sender, _next_send
    while True:
        with _lock:
            if not _wanted:
                _sender = None
                return
        time.sleep(max(0, _next_send - time.monotonic()))
        _next_send = time.monotonic() + 0.05  # At most twenty wakes a second.
        with _lock:
            _wanted = False
        try:
            _sqs().send_message(QueueUrl=_QUEUE_URL, MessageBody="wake")
        except Exception as error:  # The relay's timer sends the message instead.
            _log.warning("could not wake the relay: %s", type(error).__name__)


@functools.cache
def _sqs() -> Any:
    # boto3 has no limit for a whole call, so connecting and reading get half a second each.
    config = Config(connect_timeout=0.5, read_timeout=0.5, retries={"total_max_attempts": 2})
    return boto3.Session().client("sqs", config=config)
