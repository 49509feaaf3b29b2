"""Measures how fast each kind of worker clears a backlog, on a mock of SQS that answers in 20 ms.

Each runs in a process of its own, with the same inbox and a handler that inserts one row.
The time is from the first poll to the last deletion.
"""

import hashlib
import json
import os
import statistics
import subprocess
import sys
import threading
import time
from collections import deque
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from uuid import uuid4

import psycopg
from outbox_client import install_sql
from tests.servers import empty_database, execute

LATENCY_SECONDS = 0.02
N_GROUPS = 100
N_ROUNDS = int(os.environ.get("ROUNDS", "5"))
SETUP = """
import os, boto3, psycopg
from outbox_client import Inbox

url = os.environ["QUEUE_URL"]
inbox = Inbox(lambda: psycopg.connect(os.environ["DATABASE_URL"]), "billing")

def bill(connection, message):
    connection.execute("INSERT INTO invoice VALUES (%(id)s)", message.json())

handlers = {"order.placed.v1": bill}
"""
LOOP = """
sqs = boto3.client("sqs")
while True:
    reply = sqs.receive_message(QueueUrl=url, MessageAttributeNames=["All"], AttributeNames=["All"], WaitTimeSeconds=5)
    for record in reply.get("Messages", []):
        inbox.handle(record, handlers)
        sqs.delete_message(QueueUrl=url, ReceiptHandle=record["ReceiptHandle"])
"""
LISTENER = """
from sqs_fargate_listener.core import SqsListenerEngine

engine = SqsListenerEngine(url, lambda message: inbox.handle(message.md, handlers), mode="per_message", worker_threads=4)
engine.start()
engine.join()
"""
PYTHON = [sys.executable, "-c"]
NODE = ["node", str(Path(__file__).parent.parent / "typescript/test/dist/support/worker-bench.js")]
# The command, the queue, and the size of its backlog
KINDS = {
    "python": ([*PYTHON, SETUP + "inbox.work(url, handlers)"], "orders", 4000),
    "python_fifo": ([*PYTHON, SETUP + "inbox.work(url, handlers)"], "orders.fifo", 600),
    "loop": ([*PYTHON, SETUP + LOOP], "orders", 150),
    "sqs-fargate-listener": ([*PYTHON, SETUP + LISTENER], "orders", 4000),
    "typescript": (NODE, "orders", 4000),
    "typescript_fifo": (NODE, "orders.fifo", 600),
    "sqs-consumer": ([*NODE, "sqs-consumer"], "orders", 2000),
}
COMPARISONS = [("python", "loop"), ("python", "sqs-fargate-listener"), ("typescript", "sqs-consumer")]


class MockSqs(ThreadingHTTPServer):
    request_queue_size = 64

    def __init__(self, n_messages: int, is_fifo: bool) -> None:
        """In a FIFO queue, a message becomes visible when the one before it in its group is deleted."""
        super().__init__(("127.0.0.1", 0), _Request)
        self.n_calls, self.first_poll, self.last_deletion, self.is_empty = 0, 0.0, 0.0, threading.Event()
        self._lock, self._undeleted, self._is_fifo = threading.Lock(), set(range(n_messages)), is_fifo
        self._waiting = deque(range(N_GROUPS if is_fifo else n_messages))

    def answer(self, action: str, request: Any) -> dict[str, Any]:
        with self._lock:
            self.n_calls += not self.is_empty.is_set()
            if action == "GetQueueAttributes":
                return {"Attributes": {"VisibilityTimeout": "30"}}
            if action == "ReceiveMessage":
                self.first_poll = self.first_poll or time.monotonic()
                return {
                    "Messages": [
                        _message(self._waiting.popleft()) for _ in range(min(request.get("MaxNumberOfMessages", 1), len(self._waiting)))
                    ]
                }
            entries = request.get("Entries", [request])
            if action.startswith("Delete") and self._undeleted:
                for number in {int(it["ReceiptHandle"]) for it in entries} & self._undeleted:
                    self._undeleted.remove(number)
                    if self._is_fifo and number + N_GROUPS in self._undeleted:
                        self._waiting.append(number + N_GROUPS)
                self.last_deletion = time.monotonic()
                if not self._undeleted:
                    self.is_empty.set()
            return {"Successful": [{"Id": it.get("Id")} for it in entries], "Failed": []}

    def handle_error(self, request: object, client_address: object) -> None:
        """A worker is killed in the middle of its polls."""


class _Request(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        assert isinstance(self.server, MockSqs)
        reply = self.server.answer(self.headers["X-Amz-Target"].partition(".")[2], request)
        time.sleep(request["WaitTimeSeconds"] if reply == {"Messages": []} else LATENCY_SECONDS)
        body = json.dumps(reply).encode()
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))


def _message(n: int) -> dict[str, Any]:
    values = {"message_id": str(uuid4()), "message_type": "order.placed.v1"}
    attributes = {name: {"DataType": "String", "StringValue": value} for name, value in values.items()}
    body = json.dumps({"id": n})
    return {
        "MessageId": str(n),
        "ReceiptHandle": str(n),
        "Body": body,
        "MD5OfBody": hashlib.md5(body.encode(), usedforsecurity=False).hexdigest(),
        "MessageAttributes": attributes,
        "Attributes": {"ApproximateReceiveCount": "1"},
    }


def measure(url: str, command: list[str], queue: str, n_messages: int) -> dict[str, float]:
    execute(url, "TRUNCATE invoice, outbox.inbox")
    with MockSqs(n_messages, queue.endswith(".fifo")) as sqs:
        threading.Thread(target=sqs.serve_forever, daemon=True).start()
        endpoint = f"http://127.0.0.1:{sqs.server_port}"
        settings = {"DATABASE_URL": url, "AWS_ENDPOINT_URL": endpoint, "QUEUE_URL": f"{endpoint}/1/{queue}", "LOG_LEVEL": "WARNING"}
        with subprocess.Popen(command, env=os.environ | settings) as process:
            is_empty = sqs.is_empty.wait(120)
            process.kill()
        sqs.shutdown()
    with psycopg.connect(url) as connection:
        assert is_empty and connection.execute("SELECT count(*) FROM invoice").fetchall() == [(n_messages,)]
    return {"messages_per_second": n_messages / (sqs.last_deletion - sqs.first_poll), "calls_per_message": sqs.n_calls / n_messages}


def main() -> None:
    with empty_database() as url:
        execute(url, f"{install_sql()}; CREATE TABLE invoice (order_id int)")
        rounds = [{name: measure(url, *kind) for name, kind in KINDS.items()} for _ in range(N_ROUNDS)]
    results = {name: {it: round(statistics.median(one[name][it] for one in rounds), 2) for it in rounds[0][name]} for name in KINDS}
    rate = {name: result["messages_per_second"] for name, result in results.items()}
    ratios = {f"{ours}_vs_{peer}": round(rate[ours] / rate[peer], 2) for ours, peer in COMPARISONS}
    print(json.dumps({**ratios, "workers": results}, indent=2))


if __name__ == "__main__":
    main()
