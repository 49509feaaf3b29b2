"""In 0.12.0, a function's template also had its queues. No update of such a stack may delete them."""

import json
import unittest

from samtranslator.yaml_helper import yaml_parse
from stacks import PYTHON, QUEUE, RUST, alarms, attributes, client, create, new_topic, released, todays, update, with_code

SECRET = {"DatabaseUrlSecretArn": "arn:aws:secretsmanager:us-east-1:000000000000:secret:billing"}


def function_parameters(name: str) -> dict[str, str]:
    if name == PYTHON:
        return SECRET
    subnet, group = client("ec2").describe_subnets()["Subnets"][0], client("ec2").describe_security_groups()["SecurityGroups"][0]
    database = {"DatabaseHost": "localhost", "DatabaseName": "billing", "DatabaseUser": "billing", "DatabaseResourceId": "db-BILLING"}
    return {"SubnetIds": subnet["SubnetId"], "SecurityGroupIds": group["GroupId"]} | database


class OldStack:
    """A stack of 0.12.0, with a message in its queue and one in its dead-letter queue."""

    def __init__(self, name: str, fifo: str) -> None:
        self.queue_parameters = {"AlarmTopicArn": new_topic(), "Fifo": fifo}
        own = self.queue_parameters if name == PYTHON else {}  # Rust's template has no Fifo, and needs no topic.
        self.stack = create(with_code(released(name)), **function_parameters(name), **own)
        self.arn = self.stack.outputs()["QueueArn"]
        self.urls = self.stack.resources()["AWS::SQS::Queue"]
        self.url = client("sqs").get_queue_url(QueueName=self.arn.rpartition(":")[2])["QueueUrl"]
        group = {"MessageGroupId": "customer-7", "MessageDeduplicationId": "1"} if fifo == "true" else {}
        for url in self.urls:
            client("sqs").send_message(QueueUrl=url, MessageBody="kept", **group)
            # In flight, so that no function takes it.
            client("sqs").receive_message(QueueUrl=url, VisibilityTimeout=3600)

    def n_messages(self) -> list[int]:
        states = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"]
        return [sum(int(attributes(url)[state]) for state in states) for url in self.urls]


CASES = [(PYTHON, "true"), (PYTHON, "false"), (RUST, "false")]


class Upgrade(unittest.TestCase):
    def test_a_functions_template_changes_the_type_of_the_old_queue_which_aws_refuses(self) -> None:
        """AWS answers "Update of resource type is not permitted". A resource with a condition could be deleted instead."""
        for old_name in [PYTHON, RUST]:
            for new_name in [PYTHON, RUST]:
                old, new = (yaml_parse(text)["Resources"] for text in [released(old_name), todays(new_name)])
                deleted = [name for name, it in old.items() if it["Type"] == "AWS::SQS::Queue" and it["DeletionPolicy"] != "Retain"]
                self.assertEqual(deleted, ["Queue"])
                self.assertNotEqual(new["Queue"]["Type"], "AWS::SQS::Queue")
                self.assertNotIn("Condition", new["Queue"])

    def test_both_queues_keep_their_messages_if_that_update_is_accepted(self) -> None:
        """The emulator accepts it."""
        for name, fifo in CASES:
            with self.subTest(name, fifo=fifo):
                old = OldStack(name, fifo)
                update(old.stack, with_code(todays(name)), **function_parameters(name), QueueArn=old.arn)
                self.assertEqual(old.n_messages(), [1, 1])

    def test_the_upgrade_step_keeps_both_queues_and_moves_the_function_to_a_new_stack(self) -> None:
        for name, fifo in CASES:
            with self.subTest(name, fifo=fifo):
                old = OldStack(name, fifo)
                function = create(with_code(todays(name)), **function_parameters(name), QueueArn=old.arn)
                update(old.stack, todays(QUEUE), **old.queue_parameters)

                self.assertEqual((old.stack.outputs()["QueueArn"], old.n_messages()), (old.arn, [1, 1]))
                policy = json.loads(attributes(old.url).get("RedrivePolicy") or "{}")
                self.assertEqual(policy.get("maxReceiveCount"), None if fifo == "true" else 30)
                self.assertEqual([alarm["AlarmActions"] for alarm in alarms(old.stack)], [[old.queue_parameters["AlarmTopicArn"]]] * 2)
                [trigger] = client("lambda").list_event_source_mappings(EventSourceArn=old.arn)["EventSourceMappings"]
                self.assertIn(function.name, trigger["FunctionArn"])
                self.assertEqual((trigger["BatchSize"], trigger["FunctionResponseTypes"]), (1, ["ReportBatchItemFailures"]))

    def test_both_queues_keep_their_messages_if_that_step_gets_the_wrong_kind_of_queue(self) -> None:
        old = OldStack(PYTHON, "false")
        update(old.stack, todays(QUEUE), **old.queue_parameters | {"Fifo": "true"})
        self.assertEqual(old.n_messages(), [1, 1])
