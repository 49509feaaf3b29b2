"""Copy this file. The outbox_relay wheel provides the fixture `outbox_relay`, which starts the relay configured here."""

import os
import uuid
from collections.abc import Iterator
from typing import Any

import boto3
import psycopg
import pytest
from outbox_client.testing import clear
from outbox_relay import Relay


@pytest.fixture(scope="session")
def sqs() -> Any:
    session = boto3.Session(aws_access_key_id="test", aws_secret_access_key="test", region_name="us-east-1")
    return session.client("sqs", endpoint_url=os.environ["AWS_ENDPOINT_URL"])


@pytest.fixture
def queue_url(sqs: Any) -> Iterator[str]:
    url = sqs.create_queue(QueueName=f"orders-{uuid.uuid4()}")["QueueUrl"]
    yield url
    sqs.delete_queue(QueueUrl=url)


@pytest.fixture
def outbox_relay_config(queue_url: str) -> Relay:
    relay = Relay(
        database_url=os.environ["TEST_DATABASE_URL"],
        endpoint_url=os.environ["AWS_ENDPOINT_URL"],
        destinations={"orders": queue_url},
    )
    relay.reset()
    with psycopg.connect(os.environ["TEST_DATABASE_URL"]) as db:
        clear(db)  # reset() keeps sent messages, and a new message with the same id would count as a retry.
    return relay
