"""The consumer of ../src/main.rs in Python: each order is added to its customer's revenue once."""

import os

import psycopg
from outbox_client import Inbox

ADD = """INSERT INTO revenue (customer, n_orders, cents) VALUES (%s, 1, %s)
         ON CONFLICT (customer) DO UPDATE
         SET n_orders = revenue.n_orders + 1, cents = revenue.cents + excluded.cents"""


def connect():
    # No named prepared statements: they do not survive a transaction pooler.
    return psycopg.connect(os.environ["DATABASE_URL"], connect_timeout=5, prepare_threshold=None)


def add_order(connection, message):
    order = message.json()
    connection.execute(ADD, (order["customer"], order["cents"]))


inbox = Inbox(connect, "revenue")


def handler(event, context):
    # The template's trigger has ReportBatchItemFailures.
    return inbox.consume(event, context, {"order.placed.v1": add_order}, report_batch_item_failures=True)
