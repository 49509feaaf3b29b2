"""Runs the guide's handler that gives a message up by itself, on the database that DATABASE_URL names."""

import os
import re
import unittest
from pathlib import Path
from typing import Any

import psycopg
from outbox_client import Message
from outbox_client.testing import sqs_record

GUIDE = (Path(__file__).resolve().parents[3] / "docs/guides/consumers.md").read_text("utf-8")


def first_block(text: str) -> str:
    return re.findall(r"^```python\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)[0]


class GivingUp(unittest.TestCase):
    def test_a_rejected_order_is_recorded_once_and_its_group_goes_on(self) -> None:
        database = self.enterContext(psycopg.connect(os.environ["DATABASE_URL"], autocommit=True))
        database.execute("CREATE TABLE invoice (id int, amount int); CREATE TABLE rejected_order (id int, reason text)")
        module: dict[str, Any] = {}
        exec(first_block(GUIDE) + first_block(GUIDE.split("\n### Give a message up in the handler\n")[1]), module)
        self.addCleanup(module["inbox"].close)

        orders = [{"id": 1, "amount": 0}, {"id": 2, "amount": 30}]
        records = [sqs_record(Message("orders", "order.placed.v1", order, message_group="ada"), fifo=True) for order in orders]
        for _ in range(2):
            module["inbox"].consume_events({"Records": records}, None, module["bill"])
        self.assertEqual(database.execute("TABLE rejected_order").fetchall(), [(1, "no amount")])
        self.assertEqual(database.execute("TABLE invoice").fetchall(), [(2, 30)])
