"""Runs clients/records.json, as TypeScript and Rust do. clients/README.md explains its format."""

import json
from base64 import b64encode
from collections.abc import Iterator, Sequence
from typing import Any

import boto3
import pytest

from outbox_client import UnreadableMessage, read_events, read_message

from .servers import CHECKOUT, scratch_name

BUCKET = scratch_name().replace("_", "-")
TEXT = (CHECKOUT / "clients/records.json").read_text("utf-8")
ID = json.loads(TEXT)["message_id"]
TABLE = json.loads(TEXT.replace("$ID", ID).replace("$BUCKET", BUCKET).replace("$DEEP", "[" * 20_000 + "]" * 20_000))


@pytest.fixture(scope="module")
def s3(sqs: Any) -> Iterator[Any]:
    s3 = boto3.client("s3", endpoint_url=sqs.meta.endpoint_url)
    s3.create_bucket(Bucket=BUCKET)
    yield s3
    s3.delete_object(Bucket=BUCKET, Key="k")
    s3.delete_bucket(Bucket=BUCKET)


def wrapped(step: str, body: str, attributes: dict[str, str], binary: Sequence[str] = ()) -> dict[str, Any]:
    def under(key: str, binary_key: str) -> dict[str, Any]:
        encoded = {name: it.encode() if step == "polled" else b64encode(it.encode()).decode() for name, it in attributes.items()}
        return {name: {"Type": "Binary", binary_key: encoded[name]} if name in binary else {key: it} for name, it in attributes.items()}

    if step == "detail":
        return dict(json.loads(body)["detail"])
    if step == "bus":
        return {"detail-type": "t", "detail": {"metadata": attributes, "data": json.loads(body) if body.startswith("{") else body}}
    if step == "bus_with_id":
        return {"detail-type": "t", "detail": json.loads(body) | {"_outbox": attributes}}
    wrappers: dict[str, dict[str, Any]] = {
        "sqs": {"body": body, "messageAttributes": under("stringValue", "binaryValue")},
        "polled": {"Body": body, "MessageAttributes": under("StringValue", "BinaryValue")},
        "sns": {"Type": "Notification", "Message": body, "MessageAttributes": under("Value", "Value")},
    }
    return wrappers[step]


def record_after(route: str, case: dict[str, Any]) -> dict[str, Any]:
    first, *later = route.split()
    record = wrapped(first, case["body"], case["attributes"], case.get("binary", ()))
    for step in later:
        record = wrapped(step, json.dumps(record, ensure_ascii=False, separators=(",", ":")), {})
    return {"Sns": record} if route == "sns" else record


@pytest.mark.parametrize("case", TABLE["cases"], ids=lambda case: case["name"])
def test_each_shared_record_is_read_as_the_table_says(case: dict[str, Any], s3: Any) -> None:
    options: dict[str, Any] = {}
    if "in_s3" in case:
        s3.put_object(Bucket=BUCKET, Key="k", Body=case["in_s3"].encode())
        options = {"s3": s3, "bucket": BUCKET}
    records = {"as written": case["record"]} if "record" in case else {it: record_after(it, case) for it in TABLE["routes"][case["routes"]]}
    for route, record in records.items():
        if "unreadable" in case:
            with pytest.raises(UnreadableMessage) as unreadable:
                read_message(record, **options)
            assert unreadable.value.code == case["unreadable"] and "s3cret" not in str(unreadable.value), route
            continue
        message, expected = read_message(record, **options), case | case["read"]
        assert message.body == (bytes(expected["bytes"]) if "bytes" in expected else expected["body"].encode()), route
        assert (str(message.message_id), message.message_group) == (ID, expected.get("message_group")), route
        assert (message.attributes, message.message_type) == (expected["attributes"], expected["attributes"].get("message_type")), route


@pytest.mark.parametrize("batch", TABLE["batches"], ids=lambda batch: batch["name"])
def test_each_shared_batch_is_read_as_the_table_says(batch: dict[str, Any]) -> None:
    bodies: list[str] = []
    code = None
    try:
        for message in read_events(batch["input"]):
            bodies.append(message.text())
    except (UnreadableMessage, TypeError) as error:
        code = error.code if isinstance(error, UnreadableMessage) else "not_events"
        assert "s3cret" not in str(error)
    assert (bodies, code) == (batch["bodies"], batch.get("error"))


def test_read_message_refuses_a_batch_and_names_read_events() -> None:
    with pytest.raises(TypeError, match="use read_events"):
        read_message([wrapped("bus", "{}", {"message_id": ID})])
