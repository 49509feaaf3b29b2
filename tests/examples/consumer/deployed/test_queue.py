"""queue.yaml on the emulator."""

import json
import unittest

from botocore.exceptions import ClientError
from deployment import Stack
from stacks import QUEUE, alarms, attributes, client, create, new_topic, todays

FOURTEEN_DAYS = str(14 * 24 * 3600)


def receive(url: str) -> list[str]:
    """Fails each message that it receives, and lets its visibility timeout pass at once."""
    messages = client("sqs").receive_message(QueueUrl=url).get("Messages", [])
    for message in messages:
        client("sqs").change_message_visibility(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=0)
    return [message["Body"] for message in messages]


def watched(stack: Stack) -> dict[str, tuple[str, list[str]]]:
    """The emulator keeps only the first metric of an expression."""
    return {alarm["MetricName"]: (alarm["Dimensions"][0]["Value"], alarm["AlarmActions"]) for alarm in alarms(stack)}


class Queue(unittest.TestCase):
    def test_a_fifo_queue_holds_the_group_of_a_failing_message_and_has_alarms_for_that(self) -> None:
        topic = new_topic()
        stack = create(todays(QUEUE), Fifo="true", AlarmTopicArn=topic)
        [url] = stack.resources()["AWS::SQS::Queue"]
        self.assertEqual(attributes(url)["MessageRetentionPeriod"], FOURTEEN_DAYS)
        self.assertFalse(attributes(url).get("RedrivePolicy"))
        for body in ["placed", "cancelled"]:
            client("sqs").send_message(QueueUrl=url, MessageBody=body, MessageGroupId="customer-7", MessageDeduplicationId=body)
        self.assertEqual([receive(url) for _ in range(35)], [["placed"]] * 35)

        expected = (url.rpartition("/")[2], [topic])
        self.assertEqual(watched(stack), {"ApproximateAgeOfOldestMessage": expected, "NumberOfMessagesReceived": expected})

    def test_a_standard_queue_moves_a_message_to_its_dead_letter_queue_after_30_deliveries(self) -> None:
        topic = new_topic()
        stack = create(todays(QUEUE), Fifo="false", AlarmTopicArn=topic)
        url, dead_name = stack.outputs()["QueueUrl"], stack.outputs()["DeadLetterQueueArn"].rpartition(":")[2]
        dead_url = client("sqs").get_queue_url(QueueName=dead_name)["QueueUrl"]
        client("sqs").send_message(QueueUrl=url, MessageBody="poison")
        self.assertEqual([receive(url) for _ in range(31)], [["poison"]] * 30 + [[]])
        self.assertEqual(receive(dead_url), ["poison"])
        self.assertEqual(attributes(dead_url)["MessageRetentionPeriod"], FOURTEEN_DAYS)
        queues = {"ApproximateAgeOfOldestMessage": url.rpartition("/")[2], "ApproximateNumberOfMessagesVisible": dead_name}
        self.assertEqual(watched(stack), {metric: (name, [topic]) for metric, name in queues.items()})

    def test_each_subscription_gets_its_types_raw(self) -> None:
        for fifo in [False, True]:
            with self.subTest(fifo=fifo):
                topic = new_topic(fifo=fifo)
                common = {"Fifo": str(fifo).lower(), "AlarmTopicArn": "none", "TopicArn": topic}
                some, everything = create(todays(QUEUE), **common, MessageTypes="placed,cancelled"), create(todays(QUEUE), **common)
                for name in ["placed", "shipped", "cancelled"]:
                    group = {"MessageGroupId": "customer-7", "MessageDeduplicationId": name} if fifo else {}
                    message_type = {"message_type": {"DataType": "String", "StringValue": name}}
                    client("sns").publish(TopicArn=topic, Message=name, MessageAttributes=message_type, **group)
                for stack, bodies in [(some, ["cancelled", "placed"]), (everything, ["cancelled", "placed", "shipped"])]:
                    url = stack.outputs()["QueueUrl"]
                    received = client("sqs").receive_message(QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=20)["Messages"]
                    self.assertEqual(sorted(message["Body"] for message in received), bodies)
                    [allowed] = (it for it in json.loads(attributes(url)["Policy"])["Statement"] if it["Effect"] == "Allow")
                    self.assertEqual(allowed["Condition"], {"ArnEquals": {"aws:SourceArn": topic}})

    def test_the_kind_of_queue_and_the_alarms_topic_must_be_chosen(self) -> None:
        for given, missing in [({"Fifo": "true"}, "AlarmTopicArn"), ({"AlarmTopicArn": "none"}, "Fifo")]:
            with self.assertRaisesRegex(ClientError, missing):
                create(todays(QUEUE), **given)

    def test_types_without_a_topic_are_refused(self) -> None:
        with self.assertRaisesRegex(ClientError, "needs TopicArn"):
            create(todays(QUEUE), Fifo="true", AlarmTopicArn="none", MessageTypes="placed")

    def test_the_queues_outlive_their_stack(self) -> None:
        stack = create(todays(QUEUE), Fifo="false", AlarmTopicArn="none")
        urls = stack.resources()["AWS::SQS::Queue"]
        for url in urls:
            client("sqs").send_message(QueueUrl=url, MessageBody="kept")
        stack.delete()
        self.assertEqual([receive(url) for url in urls], [["kept"], ["kept"]])
