import os
from typing import Any

import psycopg
from outbox_client import Outbox, read_message
from outbox_client.testing import assert_enqueued
from outbox_relay import Relay

outbox = Outbox()


def test_only_a_committed_order_is_published(outbox_relay: Relay, sqs: Any, queue_url: str) -> None:
    with psycopg.connect(os.environ["TEST_DATABASE_URL"]) as db:
        outbox.enqueue(db, "orders", "order.placed", {"order": 1})
        db.rollback()
        outbox.enqueue(db, "orders", "order.placed", {"order": 2})
        db.commit()
        assert_enqueued(db, "orders", "order.placed")

    outbox_relay.drain()

    records = sqs.receive_message(QueueUrl=queue_url, MaxNumberOfMessages=10, MessageAttributeNames=["All"])["Messages"]
    assert [read_message(record).json() for record in records] == [{"order": 2}]
