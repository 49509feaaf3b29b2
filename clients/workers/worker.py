"""The scenarios' worker in Python. `worker.py asyncio` runs AsyncInbox. ../typescript/test/support/worker.ts does the same."""

import asyncio
import logging
import os
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from typing import Any

import psycopg
from outbox_client import AsyncInbox, Inbox, ReceivedMessage

URL, QUEUE = os.environ["DATABASE_URL"], os.environ["QUEUE_URL"]
OPTIONS: dict[str, Any] = {"timeout": timedelta(seconds=float(os.environ["TIMEOUT"])), "on_dead": os.environ["ON_DEAD"]}
INSERT = "INSERT INTO effect (name, process) VALUES (%s, %s)"


def end(order: dict[str, Any]) -> None:
    if order["does"] == "fail":
        raise ValueError("declined")
    if order["does"] == "kill":
        os.kill(os.getpid(), signal.SIGKILL)


def handle(connection: Any, message: ReceivedMessage) -> None:
    order = message.json()
    connection.execute(INSERT, [order["name"], os.getpid()])
    ThreadPoolExecutor(1).submit(time.sleep, order["seconds"]).result()  # Python waits for such a thread before it exits.
    end(order)


async def handle_async(connection: Any, message: ReceivedMessage) -> None:
    order = message.json()
    await connection.execute(INSERT, [order["name"], os.getpid()])
    await asyncio.to_thread(time.sleep, order["seconds"])
    end(order)


logging.basicConfig()
logging.getLogger("outbox_client").setLevel(logging.INFO)
if sys.argv[1:] == ["asyncio"]:
    asyncio.run(AsyncInbox(lambda: psycopg.AsyncConnection.connect(URL), "billing").work(QUEUE, handle_async, **OPTIONS))
else:
    Inbox(lambda: psycopg.connect(URL), "billing").work(QUEUE, handle, **OPTIONS)
