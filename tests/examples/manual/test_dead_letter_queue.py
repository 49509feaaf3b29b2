"""Pastes the manual's commands for a dead-letter queue, also where the first try goes wrong."""

import json
import unittest

from follow import ROOT, Reader
from page import Step, steps

GIVEN, ADD_DLQ, ADD_ALARM = steps((ROOT / "docs/guides/dead-letter-queue.md").read_text("utf-8"))
QUEUES = "arn:aws:sqs:eu-west-1:111122223333"
TOPICS = "arn:aws:sns:eu-west-1:111122223333"


def shell(*lines: str) -> Step:
    return Step("sh", "".join(f"{line}\n" for line in lines))


def paste(*pasted: Step) -> list[str]:
    """Returns what each step has printed."""
    return Reader().run([GIVEN, *pasted])[1:]


ALARMS = shell("aws cloudwatch describe-alarms --query 'MetricAlarms[].[Dimensions[0].Value, AlarmActions[0]]' --output json")
POLICY = shell("aws sqs get-queue-attributes --queue-url $QUEUE_URL --attribute-names All --query Attributes.RedrivePolicy --output text")
OWN_POLICY = {"deadLetterTargetArn": f"{QUEUES}:failed", "maxReceiveCount": 9}
WITH_OWN_DLQ = shell(
    "call sqs Action=CreateQueue QueueName=failed",
    f"call sqs Action=SetQueueAttributes QueueUrl=$QUEUE_URL Attribute.1.Name=RedrivePolicy Attribute.1.Value='{json.dumps(OWN_POLICY)}'",
)


class DeadLetterQueue(unittest.TestCase):
    def test_a_failing_message_reaches_the_dlq(self) -> None:
        fail_a_message = shell(
            "call sqs Action=SendMessage QueueUrl=$QUEUE_URL MessageBody=failing",
            "for _ in {1..6}; do call sqs Action=ReceiveMessage QueueUrl=$QUEUE_URL VisibilityTimeout=0; done",
        )
        *_, received = paste(ADD_DLQ, fail_a_message, shell("call sqs Action=ReceiveMessage QueueUrl=$QUEUE_URL-dlq WaitTimeSeconds=5"))
        self.assertIn("<Body>failing</Body>", received)

    def test_a_fifo_queue_gets_a_fifo_dlq(self) -> None:
        with_fifo_queue = shell(
            "call sqs Action=CreateQueue QueueName=orders.fifo Attribute.1.Name=FifoQueue Attribute.1.Value=true",
            "QUEUE_URL=$QUEUE_URL.fifo",
        )
        *_, policy = paste(with_fifo_queue, ADD_DLQ, POLICY)
        self.assertEqual(json.loads(policy)["deadLetterTargetArn"], f"{QUEUES}:orders-dlq.fifo")

    def test_an_existing_dlq_stays_and_gets_the_alarm(self) -> None:
        *_, policy, alarms = paste(WITH_OWN_DLQ, ADD_DLQ, ADD_ALARM, POLICY, ALARMS)
        self.assertEqual(json.loads(policy), OWN_POLICY)
        self.assertEqual(json.loads(alarms), [["failed", f"{TOPICS}:events"]])

    def test_a_deleted_dlq_gets_no_alarm(self) -> None:
        delete_dlq = shell("call sqs Action=DeleteQueue QueueUrl=${QUEUE_URL%/*}/failed")
        *_, printed, alarms = paste(WITH_OWN_DLQ, delete_dlq, ADD_DLQ, ADD_ALARM, ALARMS)
        self.assertIn("does not exist", printed)
        self.assertEqual(json.loads(alarms), [])

    def test_a_failed_paste_forgets_the_dlq_of_the_previous_queue(self) -> None:
        with_missing_queue = shell(f"DLQ_ARN={QUEUES}:previous", "QUEUE_URL=$QUEUE_URL-missing")
        *_, printed, arn = paste(with_missing_queue, ADD_DLQ, shell('echo "${DLQ_ARN-unset}"'))
        self.assertNotIn("The DLQ is", printed)
        self.assertEqual(arn, "unset\n")

    def test_a_missing_topic_is_refused(self) -> None:
        *_, printed, alarms = paste(shell(f"DLQ_ARN={QUEUES}:orders TOPIC_ARN={TOPICS}:missing"), ADD_ALARM, ALARMS)
        self.assertIn("Topic does not exist", printed)
        self.assertEqual(json.loads(alarms), [])

    def test_a_second_paste_notifies_the_new_topic(self) -> None:
        with_another_topic = shell(
            f"TOPIC_ARN={TOPICS}:pager",
            "call sns Action=CreateTopic Name=pager",
            "call sqs Action=CreateQueue QueueName=pager",
            f"call sns Action=Subscribe TopicArn=$TOPIC_ARN Protocol=sqs Endpoint={QUEUES}:pager",
        )
        receive = shell("call sqs Action=ReceiveMessage QueueUrl=${QUEUE_URL%/*}/pager WaitTimeSeconds=10")
        *_, alarms, received = paste(shell(f"DLQ_ARN={QUEUES}:orders"), ADD_ALARM, with_another_topic, ADD_ALARM, ALARMS, receive)
        self.assertEqual(json.loads(alarms), [["orders", f"{TOPICS}:pager"]])
        self.assertIn("outbox-consumer-orders", received)
