"""The requests to the relay's wake queue."""

import logging
import re
from contextlib import suppress
from functools import cache
from typing import Any

_MAX_BATCH = 10  # The limit of SQS
_MAX_FAILURES = 3  # Then the rest of the round is dropped, so that an outage doesn't delay the process's exit for long.
_REGION = re.compile(r"[/.]sqs(?:-fips)?\.([a-z]+(?:-[a-z]+)+-\d+)\.|//([a-z]+(?:-[a-z]+)+-\d+)\.queue\.")

log = logging.getLogger("outbox_client")


class WakeQueue:
    """A wake that fails is only logged, because the relay's timer sends the message."""

    def __init__(self, url: str, sqs: Any) -> None:
        self._url = url
        self._sqs = sqs
        self._last_failure: str | None = None

    @property
    def is_failing(self) -> bool:
        return self._last_failure is not None

    def build_client(self) -> None:
        self._sqs = self._sqs or _sqs_client(self._url)

    def send(self, bodies: list[str]) -> None:
        n_failures = 0
        for start in range(0, len(bodies), _MAX_BATCH):
            if failure := self._send_batch(bodies[start : start + _MAX_BATCH]):
                self._report(failure)
                n_failures += 1
                if n_failures == _MAX_FAILURES:
                    return
        if n_failures == 0:
            self._last_failure = None

    def _send_batch(self, bodies: list[str]) -> str | None:
        """Returns what went wrong, if anything."""
        try:
            self.build_client()
            if len(bodies) == 1:
                self._sqs.send_message(QueueUrl=self._url, MessageBody=bodies[0])
                return None
            entries = [{"Id": str(index), "MessageBody": body} for index, body in enumerate(bodies)]
            failed = self._sqs.send_message_batch(QueueUrl=self._url, Entries=entries).get("Failed")
            return str(failed[0]["Code"]) if failed else None
        except Exception as error:
            return _describe(error)

    def _report(self, failure: str) -> None:
        """Logs an outage once, and not for every commit."""
        if failure != self._last_failure:
            name = re.split("[/@]", self._url.partition("?")[0].rstrip("/"))[-1]  # The rest of a URL can hold credentials.
            log.warning(
                "could not wake the relay, so messages wait for its timer: %s (queue %r, set by OUTBOX_WAKE_QUEUE_URL or wake_queue_url=)",
                failure,
                name,
            )
        self._last_failure = failure


def _describe(error: Exception) -> str:
    """Leaves out the error's text, which can quote credentials."""
    if isinstance(error, ImportError):
        return "boto3 is not installed"
    response = getattr(error, "response", None)
    code = response.get("Error", {}).get("Code") if isinstance(response, dict) else None
    return str(code or type(error).__name__)


@cache
def import_boto3() -> None:
    """Call this in the application's thread. An import in the background could collide with the application's imports and forks."""
    with suppress(Exception):  # The first wake tries again, and logs the failure.
        import boto3  # noqa: F401


def region_of(queue_url: str) -> str | None:
    found = _REGION.search(queue_url)
    return (found[1] or found[2]) if found else None


def _sqs_client(url: str) -> Any:
    import boto3
    from botocore.config import Config

    # One retry, because a thawed Lambda function may find its connection closed.
    config = Config(connect_timeout=1, read_timeout=1, retries={"total_max_attempts": 2})
    sqs = boto3.Session().client("sqs", region_name=region_of(url), config=config)
    sqs.meta.events.register("before-sign.sqs", _remove_trace_header)
    return sqs


def _remove_trace_header(request: Any, **_: object) -> None:
    """Lambda follows this header to detect loops, and would stop a long chain of consumers that enqueue."""
    del request.headers["X-Amzn-Trace-Id"]
