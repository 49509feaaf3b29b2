"""A plain Celery project that knows nothing of the outbox. As a program, it runs a worker."""

import os
import sys
from pathlib import Path
from urllib.parse import urlsplit

from celery import Celery, Task, shared_task


def make_app(prefix: str) -> Celery:
    app = Celery(broker=f"sqs://test:test@{urlsplit(os.environ['AWS_ENDPOINT_URL']).netloc}")
    app.conf.accept_content = ["json", "pickle"]
    app.conf.broker_transport_options = {
        "region": "us-east-1",
        "is_secure": False,
        "queue_name_prefix": prefix,
        "polling_interval": 0.05,
        "wait_time_seconds": 1,
    }
    return app


def do_nothing() -> None: ...


@shared_task(name="note")
def note(*words: object) -> str:
    line = " ".join(map(str, words))
    with Path("runs").open("a", encoding="utf-8") as file:
        file.write(f"{line}\n")
    return line


@shared_task(name="fail_once", bind=True)
def fail_once(self: Task) -> None:
    note("attempt", self.request.retries)
    if not self.request.retries:
        raise self.retry(countdown=0)


if __name__ == "__main__":
    options = ["--pool=solo", "--prefetch-multiplier=50", "--loglevel=info", "--queues=celery,in.order.fifo"]
    make_app(sys.argv[1]).worker_main(["worker", *options])
