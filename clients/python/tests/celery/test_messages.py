"""What a task and its options become in the outbox."""

import json
from base64 import b64decode
from datetime import UTC, datetime, timedelta
from typing import Any
from unittest import mock

import kombu
import pytest
import time_machine
from celery import Celery, chord
from kombu import Exchange
from kombu import Queue as Route
from kombu.common import Broadcast

from outbox_client import MessageRefused, NotInTransaction
from outbox_client.celery import use_django
from outbox_client.testing import enqueued

from ..clients import DjangoClient
from ..queues import Queue
from .conftest import Counts
from .tasks import note

pytestmark = pytest.mark.usefixtures("owner")
NOON = datetime(2100, 1, 1, 12, tzinfo=UTC)


def message_for(database: DjangoClient, **options: Any) -> Any:
    with database.transaction():
        result = note.apply_async(["Zoë"], **options)
        (message,) = database.helper("enqueued", correlation_id=result.id)
    return message


@pytest.mark.parametrize("is_base64", [True, False])
@pytest.mark.parametrize("options", [{}, {"serializer": "pickle", "compression": "zlib", "eta": NOON, "headers": {"tenant": 7}}])
def test_the_body_is_that_of_a_direct_call(app: Celery, database: DjangoClient, queue: Queue, is_base64: bool, options: Any) -> None:
    app.conf.broker_transport_options["sqs_base64_encoding"] = is_base64
    note.apply_async(["Zoë"], task_id="one", use_outbox=False, **options)
    bodies = [*queue.bodies(), message_for(database, task_id="one", **options).body]
    direct, ours = (json.loads(b64decode(body) if is_base64 else body) for body in bodies)
    del direct["properties"]["delivery_tag"], ours["properties"]["delivery_tag"]  # It is random.
    assert ours == direct


@pytest.mark.parametrize("protocol", [1, 2])
@pytest.mark.parametrize(
    "options", [{"countdown": 60}, {"DelaySeconds": 60}, {"eta": NOON, "DelaySeconds": 5}, {"eta": NOON.replace(tzinfo=None)}]
)
def test_a_delayed_task_waits_in_the_outbox(app: Celery, database: DjangoClient, protocol: int, options: Any) -> None:
    app.conf.update(task_protocol=protocol, timezone="Asia/Tokyo", task_send_sent_event=True)
    with time_machine.travel(NOON - timedelta(seconds=60), tick=False):
        assert message_for(database, **options).available_at == NOON


def test_the_destination_is_the_queues_name_or_its_key_in_predefined_queues(app: Celery, database: DjangoClient) -> None:
    app.conf.broker_transport_options |= {"queue_name_prefix": "shop-", "predefined_queues": {"shop-mail-bulk": {"url": "unused"}}}
    assert message_for(database, queue="mail.bulk").destination == "shop-mail-bulk"
    assert message_for(database, queue=Route("mail.bulk", Exchange("mail", "topic"), "bulk")).destination == "shop-mail-bulk"
    with pytest.raises(NotInTransaction, match="predefined_queues"):
        message_for(database, queue="misspelt")


def test_groups_and_attributes_are_kept(database: DjangoClient) -> None:
    assert message_for(database).message_group is None
    assert message_for(database, queue="a.fifo").message_group == "default"
    assert message_for(database, queue="a.fifo", MessageGroupId="7").message_group == "7"
    # Only newer versions of kombu send a group to a standard queue.
    assert message_for(database, MessageGroupId="7").message_group == ("7" if kombu.VERSION >= (5, 6) else None)
    attributes = {"a": {"DataType": "String", "StringValue": "1"}, "b": {"DataType": "Number", "StringValue": "1.5"}}
    assert message_for(database, message_attributes=attributes).headers == {"a": "1", "b": 1.5}


def test_a_deduplication_id_lasts_five_minutes_at_most(database: DjangoClient, counts: Counts) -> None:
    for seconds, expected in [(0, 1), (299, 1), (300, 2)]:
        with time_machine.travel(NOON + timedelta(seconds=seconds), tick=False), database.transaction():
            note.apply_async(queue="a.fifo", MessageDeduplicationId="same")
        assert counts()["outbox"] == expected


def test_a_chord_and_the_task_that_waits_for_it_are_enqueued(app: Celery, database: DjangoClient, counts: Counts) -> None:
    app.conf.result_backend = "db+sqlite://"
    with database.transaction():
        chord([note.s(1), note.s(2)], note.s()).delay()
    assert counts() == {"outbox": 3, "direct": 0}


def test_a_given_producer_or_connection_does_not_skip_the_outbox(app: Celery, database: DjangoClient, counts: Counts) -> None:
    with app.producer_or_acquire() as producer:
        note.apply_async(producer=producer, use_outbox=False)  # Connects it.
        message_for(database, producer=producer)
        message_for(database, connection=producer.connection)
    assert counts() == {"outbox": 2, "direct": 1}


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"message_attributes": {"a": {"DataType": "Binary", "BinaryValue": b"1"}}}, "message_attributes"),
        ({"message_attributes": {"message_id": {"DataType": "String", "StringValue": "reserved"}}}, "headers"),
        ({"args": ["x" * 5000]}, "payload"),
    ],
)
def test_a_task_that_the_outbox_refuses_raises_and_its_transaction_goes_on(
    database: DjangoClient, owner: Any, queue: Queue, options: Any, reason: str
) -> None:
    owner.execute("INSERT INTO outbox.destination (name, max_bytes) VALUES (%s, 4096) ON CONFLICT DO NOTHING", [queue.name])
    with database.transaction():
        with pytest.raises(MessageRefused, match=reason):
            note.apply_async(**options)
        note.delay()
    assert (len(queue.take()), len(enqueued(owner))) == (0, 1)


def test_a_broadcast_or_another_brokers_task_cannot_join(app: Celery, database: DjangoClient) -> None:
    with pytest.raises(NotInTransaction, match="broadcast"):
        message_for(database, queue=Broadcast("everyone"))
    use_django(app, using=database.alias, strict=True)
    with pytest.raises(NotInTransaction, match="another broker"):
        message_for(database, connection=app.connection_for_write(transport_options={"queue_name_prefix": "other-"}))


def test_another_broker_gets_its_tasks_with_one_warning_for_each_line(database: DjangoClient, caplog: pytest.LogCaptureFixture) -> None:
    with Celery(broker="memory://") as app, app.connection_for_read() as broker, database.transaction():
        use_django(app, using=database.alias)
        for _ in range(2):
            app.send_task("note", queue=database.alias)
            app.send_task("note", queue=database.alias)
        assert broker.SimpleQueue(database.alias).qsize() == 4
    warnings = [it.getMessage() for it in caplog.records if it.name == "outbox_client"]
    assert len(warnings) == 2
    assert all(it.startswith(f"{__file__}:") and "not SQS" in it for it in warnings)


@pytest.mark.parametrize("autospec", [False, True])
def test_a_mock_of_send_task_sees_the_applications_arguments(app: Celery, database: DjangoClient, autospec: bool) -> None:
    with mock.patch.object(Celery, "send_task", autospec=autospec or None) as send_task, database.transaction():
        app.send_task("note", [1])
    send_task.assert_called_once_with(*([app] if autospec else []), "note", [1])


@pytest.mark.parametrize("options", [{}, {"serializer": "pickle", "compression": "zlib"}])
@pytest.mark.parametrize("protocol", [1, 2])
def test_a_test_can_check_a_tasks_arguments(app: Celery, database: DjangoClient, protocol: int, options: Any) -> None:
    app.conf.task_protocol = protocol
    with database.transaction():
        database.call("enqueue", "orders", "no task", {"body": "x"})
        app.send_task("note", [7, (NOON,)], {"to": "Zoë", "copy": True}, **options)
        assert database.helper("assert_enqueued", args=[7, [NOON]], kwargs={"to": mock.ANY}).kwargs == {"to": "Zoë", "copy": True}
        with pytest.raises(AssertionError, match=r"note args=\[7, .* kwargs=\{'to': 'Zoë'"):
            database.helper("assert_enqueued", args=[8, mock.ANY])
        with pytest.raises(TypeError, match="args are a list"):
            database.helper("assert_not_enqueued", args=7)
