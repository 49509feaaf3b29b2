"""A test with a real relay, for the project of docs/libraries/django.md. It needs the wheel outbox-relay."""

import os
import uuid
from collections.abc import Iterator

import boto3
import pytest
from outbox_client import read_message
from outbox_client.django.testing import assert_enqueued, database_url
from outbox_relay import Relay

from shop.orders import place_order

ENDPOINT = os.environ["AWS_ENDPOINT_URL"]
sqs = boto3.client("sqs", "us-east-1", endpoint_url=ENDPOINT, aws_access_key_id="test", aws_secret_access_key="test")


@pytest.fixture
def queue_url() -> Iterator[str]:
    url = sqs.create_queue(QueueName=f"orders-{uuid.uuid4()}")["QueueUrl"]
    yield url
    sqs.delete_queue(QueueUrl=url)


@pytest.fixture
def outbox_relay_config(transactional_db: None, queue_url: str) -> Relay:
    return Relay(database_url=database_url(), endpoint_url=ENDPOINT, destinations={"orders": queue_url})


def test_an_order_reaches_the_queue(outbox_relay: Relay, queue_url: str) -> None:
    order = place_order("Zoë")
    outbox_relay.drain()

    (record,) = sqs.receive_message(QueueUrl=queue_url, MessageAttributeNames=["All"])["Messages"]
    assert read_message(record).json() == {"order_id": order.id}
    assert_enqueued("orders", "order.placed.v1")
