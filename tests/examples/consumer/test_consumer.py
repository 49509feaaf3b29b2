"""Runs the handler with test records, on the database that DATABASE_URL names."""

import os
import unittest
import uuid

import psycopg
from outbox_client import Message
from outbox_client.testing import sqs_record

import consumer

ORDER = '{"customer": "c", "cents": 100}'
BROKEN = "not an order"


def record(sqs_id, body, message_id=None, group=None):
    message = Message("orders", "order.placed.v1", body, message_id=message_id, message_group=group)
    return sqs_record(message, fifo=bool(group)) | {"messageId": sqs_id}


def reported(*records):
    answer = consumer.handler({"Records": list(records)}, None)
    return [failure["itemIdentifier"] for failure in answer["batchItemFailures"]]


class ConsumerTest(unittest.TestCase):
    def setUp(self):
        self.database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
        self.addCleanup(self.database.close)
        self.addCleanup(consumer.inbox.close)
        self.database.execute("TRUNCATE revenue")

    def n_orders(self):
        return self.database.execute("SELECT coalesce(sum(n_orders), 0) FROM revenue").fetchone()[0]

    def test_a_copy_has_no_second_effect_and_only_what_failed_is_reported(self):
        again = uuid.uuid4()
        batch = [record("1", ORDER, again), record("2", BROKEN), record("3", ORDER, again), record("4", ORDER)]
        self.assertEqual(reported(*batch), ["2"])
        self.assertEqual(self.n_orders(), 2)
        self.assertEqual(reported(*batch), ["2"])
        self.assertEqual(self.n_orders(), 2)

    def test_two_sources_may_use_the_same_id(self):
        message_id = uuid.uuid4()
        for source in ["acme", "globex", "acme"]:
            order = record("1", ORDER, message_id)
            order["messageAttributes"]["outbox_source"] = {"stringValue": source, "dataType": "String"}
            self.assertEqual(reported(order), [])
        self.assertEqual(self.n_orders(), 2)

    def test_what_failed_has_its_effect_when_it_comes_again(self):
        message_id = uuid.uuid4()
        self.assertEqual(reported(record("1", BROKEN, message_id)), ["1"])
        self.assertEqual(reported(record("1", ORDER, message_id)), [])
        self.assertEqual(self.n_orders(), 1)

    def test_without_a_message_id_a_message_fails_alone(self):
        nameless = record("1", ORDER)
        nameless["messageAttributes"] = {}
        with self.assertLogs("outbox_client", "ERROR") as logs:
            self.assertEqual(reported(nameless, record("2", ORDER)), ["1"])
        self.assertIn("no_message_id", logs.output[0])
        self.assertEqual(self.n_orders(), 1)

    def test_another_type_fails(self):
        other = sqs_record(Message("orders", "order.cancelled.v1", ORDER)) | {"messageId": "1"}
        self.assertEqual(reported(other, record("2", ORDER)), ["1"])
        self.assertEqual(self.n_orders(), 1)

    def test_on_a_fifo_queue_a_failure_holds_its_group_and_no_other(self):
        bodies = [("1", ORDER, "a"), ("2", BROKEN, "a"), ("3", ORDER, "b"), ("4", ORDER, "a"), ("5", ORDER, "b")]
        batch = [record(sqs_id, body, group=group) for sqs_id, body, group in bodies]
        self.assertEqual(reported(*batch), ["2", "4"])
        self.assertEqual(self.n_orders(), 3)

    def test_a_lost_connection_is_opened_anew_by_the_next_batch(self):
        pids = []
        consumer.inbox.handle(record("1", ORDER), lambda connection, _: pids.append(connection.info.backend_pid))
        self.database.execute("SELECT pg_terminate_backend(%s, 5000)", pids)
        self.assertEqual(reported(record("2", ORDER), record("3", ORDER)), [])
        self.assertEqual(self.n_orders(), 2)

    def test_a_connection_to_a_server_that_takes_no_writes_is_given_up(self):
        read_only = "SET default_transaction_read_only TO on"
        consumer.inbox.handle(record("1", ORDER), lambda connection, _: connection.execute(read_only))
        self.assertEqual(reported(record("2", ORDER), record("3", ORDER)), [])
        self.assertEqual(self.n_orders(), 2)


if __name__ == "__main__":
    unittest.main()
