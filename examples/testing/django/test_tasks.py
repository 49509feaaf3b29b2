"""Tests of the recipe in examples/django-tasks/README.md. They need no relay."""

from datetime import timedelta
from functools import partial

import pytest
from asgiref.sync import async_to_sync
from django.db import connections, transaction
from django.tasks import task
from django.tasks.exceptions import InvalidTask
from django.test import TestCase, override_settings
from django.utils import timezone
from outbox_client import BatchFailed, Message, NotInTransaction
from outbox_client.django.testing import assert_enqueued, assert_not_enqueued, enqueued
from outbox_client.testing import sqs_record

from shop.models import Order
from shop.tasks import copy_order, order_for_two
from worker import handler

pytestmark = pytest.mark.django_db
commits = pytest.mark.django_db(transaction=True)  # For the worker, which closes old connections, and for code outside atomic


@task
def unlisted() -> None:
    Order.objects.create(customer="unlisted")


def customers() -> list[str]:
    return sorted(Order.objects.values_list("customer", flat=True))


def test_a_task_is_enqueued_with_its_arguments() -> None:
    order_for_two("Ada", "Bob")
    assert_enqueued("default", "shop.tasks.copy_order", args=[Order.objects.get().id], kwargs={"customer": "Bob"})
    assert_not_enqueued(kwargs={"customer": "Ada"})


def test_the_assertion_finds_a_task_outside_atomic() -> None:
    copy_order.enqueue(1, customer="Bob")
    with pytest.raises(AssertionError, match="only the test's own transaction was open"):
        assert_enqueued("default", "shop.tasks.copy_order")


def test_the_assertion_finds_a_task_in_on_commit() -> None:
    with TestCase.captureOnCommitCallbacks(execute=True), transaction.atomic():
        transaction.on_commit(partial(copy_order.enqueue, 1, customer="Bob"))
    with pytest.raises(AssertionError, match="only the test's own transaction was open"):
        assert_enqueued("default", "shop.tasks.copy_order")


@commits
def test_a_task_runs_once() -> None:
    order_for_two("Ada", "Bob")
    record = sqs_record(assert_enqueued("default", "shop.tasks.copy_order"))
    handler({"Records": [record, record]}, None)
    assert customers() == ["Ada", "Bob, a friend of Ada"]


@commits
def test_a_failed_task_fails_the_invocation_and_only_that_task_runs_again() -> None:
    copy_order.enqueue(-1, customer="Eve")  # Its order is missing.
    order_for_two("Ada", "Bob")
    batch = {"Records": [sqs_record(message) for message in enqueued()]}
    with pytest.raises(BatchFailed, match="1 failed"):
        handler(batch, None)
    assert customers() == ["Ada", "Bob, a friend of Ada"]

    Order.objects.create(id=-1, customer="Dan")
    handler(batch, None)
    assert customers() == ["Ada", "Bob, a friend of Ada", "Dan", "Eve, a friend of Dan"]


class ReadsFromReplica:
    def db_for_read(self, model: type, **hints: object) -> str:
        return "replica"  # The project has no such database, so a read there fails.


@commits
def test_the_task_reads_from_the_writer() -> None:
    order_for_two("Ada", "Bob")
    with override_settings(DATABASE_ROUTERS=[ReadsFromReplica()]):
        handler({"Records": [sqs_record(assert_enqueued("default"))]}, None)
    assert customers() == ["Ada", "Bob, a friend of Ada"]


def test_a_rollback_drops_the_task() -> None:
    with transaction.atomic():
        order_for_two("Ada", "Bob")
        transaction.set_rollback(True)
    assert enqueued() == []


@commits
def test_a_task_may_be_delayed_and_enqueued_by_async_code() -> None:
    later = timezone.now() + timedelta(hours=1)
    result = async_to_sync(copy_order.using(run_after=later).aenqueue)(1, customer="Bob")
    assert_enqueued("default", "shop.tasks.copy_order", message_id=result.id, available_at=later)


@commits
def test_an_unlisted_task_is_neither_enqueued_nor_run() -> None:
    with pytest.raises(InvalidTask, match="ALLOWED_TASKS"):
        unlisted.enqueue()
    record = sqs_record(Message("default", unlisted.module_path, {"args": [], "kwargs": {}}))
    with pytest.raises(BatchFailed):
        handler({"Records": [record]}, None)
    assert customers() == []


@commits
def test_a_task_is_refused_in_another_databases_block() -> None:
    connections.settings["orders"] = connections.settings["default"]
    try:
        connections["orders"].connect()
        with transaction.atomic(using="orders"), pytest.raises(NotInTransaction, match="the open atomic block is on 'orders'"):
            copy_order.enqueue(1, customer="Bob")
    finally:
        connections["orders"].close()
        del connections["orders"], connections.settings["orders"]
    assert enqueued() == []
