"""Runs the consumer that the project's README shows."""

from typing import Any

import psycopg

from outbox_client import Inbox, install_sql

from . import servers
from .test_guides import blocks


class LambdaContext:
    def get_remaining_time_in_millis(self) -> int:
        return 600_000


def test_the_readmes_consumer_bills_a_duplicate_once(empty_url: str) -> None:
    servers.execute(empty_url, install_sql())
    servers.execute(empty_url, "CREATE TABLE invoice (order_id int, amount int)")
    (consumer,) = (code for language, code in blocks((servers.CHECKOUT / "README.md").read_text("utf-8")) if language == "python")
    module: dict[str, Any] = {"Inbox": Inbox, "psycopg": psycopg, "DATABASE_URL": empty_url}
    exec(consumer, module)

    attributes = {"message_id": {"stringValue": "6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d", "dataType": "String"}}
    record = {"messageId": "1", "body": '{"id": 42, "amount": 30}', "messageAttributes": attributes}
    assert module["handler"]({"Records": [record, record]}, LambdaContext()) == {"batchItemFailures": []}
    with psycopg.connect(empty_url) as connection:
        assert connection.execute("TABLE invoice").fetchall() == [(42, 30)]
