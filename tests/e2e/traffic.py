"""Producers that keep enqueuing, each in its own group, and a consumer that accounts for every message."""

import threading
from collections.abc import Generator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager

from shop import PRODUCER, Shop
from steps import eventually, expect

GROUPS = ["a", "b"]
ENQUEUE = "SELECT outbox.enqueue('orders', 'e2e.v1', CAST(%s AS text), message_group => %s)"
# Less than a lease, so a relay that dies with claimed messages fails the test.
DELIVERY_SECONDS = 60


class Traffic:
    def __init__(self, shop: Shop, wake_queue: str) -> None:
        self.shop, self.wake_queue = shop, wake_queue
        self.n_committed = dict.fromkeys(GROUPS, 0)
        self.n_received = dict.fromkeys(GROUPS, 0)
        self.stopping = threading.Event()
        self.producers: list[Future[None]] = []

    @contextmanager
    def running(self) -> Generator[Traffic]:
        with ThreadPoolExecutor(len(GROUPS)) as pool:
            self.producers = [pool.submit(self.produce, group) for group in GROUPS]
            try:
                yield self
            finally:
                self.stopping.set()
        eventually("every committed message has arrived", DELIVERY_SECONDS, lambda: self.receive() == self.n_committed)

    def produce(self, group: str) -> None:
        """Keeps one connection and never retries, so any error fails the test."""
        with closing(self.shop.database.connect(PRODUCER, self.shop.password)) as connection:
            while not self.stopping.is_set():
                connection.cursor().execute(ENQUEUE, (f"{group} {self.n_committed[group]}", group))
                # The transaction is nearly always open, so a migration must wait for it.
                self.stopping.wait(0.1)
                connection.commit()
                self.n_committed[group] += 1
                if self.n_committed[group] % 10 == 0:
                    self.wake()
        self.wake()

    def wake(self) -> None:
        self.shop.sqs.send_message(QueueUrl=self.wake_queue, MessageBody="wake")

    def check_delivery(self) -> None:
        """Waits for messages that are committed after this call."""
        before = dict(self.n_committed)
        eventually("new messages arrive", DELIVERY_SECONDS, lambda: all(n > before[it] + 1 for it, n in self.receive().items()))

    def receive(self) -> dict[str, int]:
        for producer in self.producers:
            if producer.done():
                expect(not producer.exception(), f"a producer has failed: {producer.exception()}")
        sqs, queue = self.shop.sqs, self.shop.queue
        while messages := sqs.receive_message(QueueUrl=queue, MaxNumberOfMessages=10).get("Messages"):
            for message in messages:
                group, n = message["Body"].split()
                expect(int(n) == self.n_received[group], f"group {group} got message {n} instead of {self.n_received[group]}.")
                self.n_received[group] += 1
            receipts = [{"Id": message["MessageId"], "ReceiptHandle": message["ReceiptHandle"]} for message in messages]
            sqs.delete_message_batch(QueueUrl=queue, Entries=receipts)
        return self.n_received
