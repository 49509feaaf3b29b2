"""Reading what a real relay has sent, and records that are broken."""

import json
import os
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any
from uuid import UUID

import boto3
import pytest
from aws_lambda_powertools.utilities.data_classes.sqs_event import SQSRecord
from aws_lambda_powertools.utilities.parser.models import EventBridgeModel, SnsRecordModel
from outbox_relay import Relay

from outbox_client import Message, Outbox, UnreadableMessage, message_id_for, read_message

from .cases import CASES
from .clients import Client
from .queues import Queue
from .servers import scratch_name

ENDPOINT = os.environ["AWS_ENDPOINT_URL"]
ID = "6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d"
POINTER = '["software.amazon.payloadoffloading.PayloadS3Pointer",{"s3BucketName":"theirs","s3Key":"k"}]'


def own_event(message_type: str) -> str:
    """A producer's CloudEvent with the id and the type of its message."""
    event = {"specversion": "1.0", "id": str(message_id_for(message_type, 1)), "source": "/shop", "type": message_type, "data": {"n": 1}}
    return json.dumps(event, separators=(",", ":"))


# Each message's type, payload and content type.
PAYLOADS: dict[str, tuple[str | bytes, str | None]] = {
    "json": ('{"b": 1.10,  "a":"Zoë \\" }"}', None),
    "orjson": ('{"name":"Zoë"}'.encode(), None),
    "text": ('a,"b"\n', "text/csv"),
    "protobuf": (bytes(range(256)), "application/x-protobuf"),
    "like_a_notification": ('{"Type":"Notification","Message":"mine"}', None),
    "like_a_cloud_event": ('{"specversion":"1.0","id":"mine","data":1}', None),
    "own_event": (own_event("own_event"), None),
    "declared_event": (own_event("declared_event"), "application/cloudevents+json"),
    "large": (json.dumps({"text": "é" * 2000}), None),
    "large_bytes": (bytes(range(256)) * 10, None),
}


@pytest.fixture(scope="module")
def s3() -> Any:
    return boto3.client("s3", endpoint_url=ENDPOINT)


@pytest.fixture(scope="module")
def bucket(s3: Any) -> Iterator[str]:
    name = scratch_name().replace("_", "-")
    s3.create_bucket(Bucket=name)
    yield name
    for stored in s3.list_objects_v2(Bucket=name).get("Contents", []):
        s3.delete_object(Bucket=name, Key=stored["Key"])
    s3.delete_bucket(Bucket=name)


@pytest.fixture(scope="module")
def targets(module_queue: Queue) -> Iterator[dict[str, str]]:
    """The queue, and a topic and a bus that deliver to it."""
    name = scratch_name()
    sns, events = boto3.client("sns", endpoint_url=ENDPOINT), boto3.client("events", endpoint_url=ENDPOINT)
    with ExitStack() as cleanup:
        topic = sns.create_topic(Name=name)["TopicArn"]
        cleanup.callback(sns.delete_topic, TopicArn=topic)
        sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=module_queue.arn)
        bus = events.create_event_bus(Name=name)["EventBusArn"]
        cleanup.callback(events.delete_event_bus, Name=name)
        events.put_rule(Name=name, EventBusName=name, EventPattern='{"source": ["orders"]}')
        events.put_targets(Rule=name, EventBusName=name, Targets=[{"Id": "queue", "Arn": module_queue.arn}])
        yield {"queue": module_queue.url, "topic": topic, "bus": bus}


def lambda_record(body: str, **attributes: str) -> dict[str, Any]:
    typed = {name: {"stringValue": value, "dataType": "String"} for name, value in attributes.items()}
    return {"messageId": "sqs-1", "body": body, "messageAttributes": typed, "attributes": {"MessageGroupId": "g"}}


def test_equal_ids_of_two_sources_are_no_duplicates(owners_client: Client, owner: Any) -> None:
    for case in CASES["inbox_ids"]:
        source = {"outbox_source": case["source"]} if case["source"] else {}
        message = read_message(lambda_record("{}", message_id=case["message_id"], **source))
        assert (message.source, message.inbox_id) == (case["source"], UUID(case["inbox_id"]))
        with owners_client.transaction():
            # The case without a source comes first, and `default` is its duplicate.
            assert owners_client.call("receive", "billing", message) is (case["source"] != "default")
            assert owners_client.call("receive", "billing", message) is False


def send(owner: Any, url: str, destination: object, types: list[str]) -> None:
    outbox = Outbox()
    with outbox.transaction(owner):
        for name in types:
            payload, content_type = PAYLOADS[name]
            message = Message("orders", name, payload, content_type=content_type, message_id=message_id_for(name, 1), headers={"n": 7})
            outbox.enqueue_many(owner, [message])
    Relay(database_url=url, endpoint_url=ENDPOINT, destinations={"orders": destination}).drain()


def as_bytes(payload: str | bytes) -> bytes:
    return payload.encode() if isinstance(payload, str) else payload


@pytest.mark.parametrize("envelope", ["raw", "cloudevents"])
@pytest.mark.parametrize("target", ["queue", "topic"])
def test_every_payload_arrives_byte_for_byte(
    target: str, envelope: str, targets: dict[str, str], queue: Queue, s3: Any, bucket: str, owner: Any, owner_url: str
) -> None:
    destination = {"target": targets[target], "envelope": envelope, "claim_check": f"s3://{bucket}/bodies", "claim_check_above": 2048}
    send(owner, owner_url, destination, list(PAYLOADS))
    records = queue.take(at_least=len(PAYLOADS))
    assert sum("PayloadS3Pointer" in record["Body"] for record in records) == 2
    messages = [read_message(record, s3=s3, bucket=bucket) for record in records]
    assert {it.message_type: it.body for it in messages} == {name: as_bytes(payload) for name, (payload, _) in PAYLOADS.items()}
    assert all(it.message_id == message_id_for(str(it.message_type), 1) and it.attributes["n"] == "7" for it in messages)


def test_a_bus_event_is_read_from_a_queue_or_as_lambdas_event(targets: dict[str, str], queue: Queue, owner: Any, owner_url: str) -> None:
    send(owner, owner_url, targets["bus"], ["json", "protobuf", "declared_event"])
    records = queue.take(at_least=3)
    events = [json.loads(record["Body"]) for record in records]
    for given in (records, events, [EventBridgeModel(**event) for event in events]):
        messages = {message.message_type: message for message in map(read_message, given)}
        assert messages["json"].json() == json.loads(PAYLOADS["json"][0])
        assert messages["declared_event"].json() == json.loads(own_event("declared_event"))
        assert messages["protobuf"].body == PAYLOADS["protobuf"][0]
        assert (messages["json"].message_id, messages["json"].attributes["n"]) == (message_id_for("json", 1), "7")


def test_boto3s_resource_and_powertools_sns_model_are_read(targets: dict[str, str], queue: Queue, owner: Any, owner_url: str) -> None:
    send(owner, owner_url, {"target": targets["topic"], "envelope": "cloudevents", "source": "/shop"}, ["protobuf"])
    (polled,) = boto3.resource("sqs", endpoint_url=ENDPOINT).Queue(queue.url).receive_messages(WaitTimeSeconds=20)
    model = SnsRecordModel(EventSource="aws:sns", EventVersion="1.0", EventSubscriptionArn="arn", Sns=json.loads(polled.body))
    assert read_message(polled).body == read_message(model).body == PAYLOADS["protobuf"][0]


@pytest.mark.parametrize("wrap", [dict, SQSRecord])
def test_lambdas_sqs_record_is_read(wrap: Any) -> None:
    message = read_message(wrap(lambda_record('{"id":42}', message_id=ID, message_type="t")))
    assert (message.message_id, message.message_type, message.message_group, message.json()) == (UUID(ID), "t", "g", {"id": 42})
    assert "42" not in repr(message)


def test_lambdas_sns_record_is_read() -> None:
    message = read_message({"Sns": {"Message": "Zoë", "MessageAttributes": {"message_id": {"Type": "String", "Value": ID}}}})
    assert (message.message_id, message.text()) == (UUID(ID), "Zoë")


def test_a_cloud_event_needs_no_attributes() -> None:
    message = read_message(lambda_record(f'{{"specversion":"1.0","id":"{ID}","type":"t","partitionkey":"p","data": [1.10] }}'))
    assert (message.message_id, message.message_type, message.message_group, message.body) == (UUID(ID), "t", "p", b" [1.10] ")


@pytest.mark.parametrize(
    ("record", "code"),
    [
        (lambda_record('{"secret":1}'), "no_message_id"),
        (lambda_record("secret"), "no_message_id"),
        (lambda_record('{"secret":' + "[" * 100_000), "no_message_id"),
        (lambda_record("secret", message_id="42"), "message_id_not_uuid"),
        (lambda_record('{"Type":"Notification","Message":{"secret":1}}'), "malformed_notification"),
        (lambda_record('{"Type":"Notification","Message":"secret","MessageAttributes":[]}'), "malformed_notification"),
        (lambda_record('{"Type":"Notification","Message":' + "1" * 5000 + "}"), "malformed_notification"),
        (lambda_record("secret", message_id=ID, ExtendedPayloadSize="9"), "malformed_pointer"),
        (lambda_record("[" * 100_000, message_id=ID, ExtendedPayloadSize="9"), "malformed_pointer"),
        ({"body": None}, "body"),
        ({"body": {"secret": 1}}, "body"),
        ({"Body": "secret", "MessageAttributes": {"message_id": ID}}, "body"),
        (lambda_record(POINTER, message_id=ID, ExtendedPayloadSize="9"), "body_in_s3"),
        (lambda_record("secret!", message_id=ID, content_transfer_encoding="base64"), "body"),
    ],
)
def test_an_unreadable_record_is_explained_without_its_body(record: dict[str, Any], code: str) -> None:
    with pytest.raises(UnreadableMessage) as unreadable:
        read_message(record)
    assert unreadable.value.code == code and "secret" not in str(unreadable.value)


def test_a_pointer_to_another_bucket_or_a_changed_object_is_refused(s3: Any, bucket: str) -> None:
    with pytest.raises(UnreadableMessage, match="another bucket"):
        read_message(lambda_record(POINTER, message_id=ID, ExtendedPayloadSize="9"), s3=s3, bucket=bucket)
    s3.put_object(Bucket=bucket, Key="k", Body=b"short")
    with pytest.raises(UnreadableMessage, match="size differs"):
        read_message(lambda_record(POINTER.replace("theirs", bucket), message_id=ID, ExtendedPayloadSize="9"), s3=s3, bucket=bucket)


@pytest.mark.parametrize("other", [{"Records": []}, {"Sns": {}}, '{"body": "text"}', None])
def test_a_whole_batch_or_another_object_is_not_a_record(other: Any) -> None:
    with pytest.raises(TypeError, match="one record"):
        read_message(other)
