import os
from typing import Any

import psycopg
from outbox_relay import Relay


def test_only_a_committed_order_is_published(outbox_relay: Relay, sqs: Any, queue_url: str) -> None:
    enqueue = "SELECT outbox.enqueue('orders', 'order.placed', %s::text)"
    with psycopg.connect(os.environ["TEST_DATABASE_URL"]) as db:
        db.execute(enqueue, ['{"order":1}'])
        db.rollback()
        db.execute(enqueue, ['{"order":2}'])
        db.commit()

    outbox_relay.drain()

    messages = sqs.receive_message(QueueUrl=queue_url, MaxNumberOfMessages=10)["Messages"]
    assert [message["Body"] for message in messages] == ['{"order":2}']
