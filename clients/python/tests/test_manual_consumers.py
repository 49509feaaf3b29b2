"""Runs the manual's Lambda consumers, as its pages show them, behind a stand-in for the queue's trigger."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any

import psycopg
import pytest
from aws_lambda_powertools.utilities.batch import BatchProcessor, EventType, SqsFifoPartialProcessor, process_partial_response

from outbox_client import Message, install_sql
from outbox_client.testing import sqs_record

from . import servers
from .test_guides import blocks, page
from .trigger import Trigger

GUIDE = page("guides/consumers.md")
INTRODUCTION = GUIDE.partition("\n## ")[0]
FIRST_EXAMPLES = {
    "consumers": INTRODUCTION,
    "python": page("libraries/python.md").partition("## Consume")[2].partition("\n### ")[0].replace("order.paid", "order.placed"),
}
ORDERS = list(range(1, 11))
REFUSE_ORDER_2 = "ALTER TABLE invoice ADD CONSTRAINT fault CHECK (order_id <> 2)"
ACCEPT_ORDER_2 = "ALTER TABLE invoice DROP CONSTRAINT fault"

Load = Callable[..., dict[str, Any]]

with_any_trigger = pytest.mark.parametrize("reports_failures", [False, True], ids=["default", "ReportBatchItemFailures"])


@dataclass
class Billing:
    connection: psycopg.Connection[Any]

    def invoices(self) -> list[int]:
        """The orders, as they were billed."""
        return [order for (order,) in self.connection.execute("SELECT order_id FROM invoice ORDER BY position")]

    def deliver_during_fault(self, trigger: Trigger, timeout_seconds: float = 600) -> None:
        for _ in range(2):
            trigger.deliver(timeout_seconds)
            invoices = self.invoices()
            assert set(ORDERS) - set(invoices) <= set(waiting(trigger)), "an unfinished message was deleted"
            assert len(invoices) == len(set(invoices)), "an effect was repeated"

    def deliver_after_fault(self, trigger: Trigger) -> None:
        trigger.deliver()
        assert (sorted(self.invoices()), waiting(trigger)) == (ORDERS, [])


@pytest.fixture(scope="module")
def billing_url() -> Iterator[str]:
    with servers.empty_database() as url:
        servers.execute(url, install_sql())
        yield url


@pytest.fixture
def billing(billing_url: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[Billing]:
    monkeypatch.setenv("DATABASE_URL", billing_url)
    with psycopg.connect(billing_url, autocommit=True) as connection:
        connection.execute("DROP TABLE IF EXISTS invoice; CREATE TABLE invoice (order_id int, amount int, position serial)")
        yield Billing(connection)


@pytest.fixture
def load(billing: Billing) -> Iterator[Load]:
    """Runs the Python blocks of some texts as one module."""
    module: dict[str, Any] = {}

    def run(*texts: str) -> dict[str, Any]:
        exec("\n".join(code for text in texts for language, code in blocks(text) if language == "python"), module)
        return module

    yield run
    module["inbox"].close()


def section(heading: str, text: str = GUIDE) -> str:
    return text.split(f"\n## {heading}\n")[1].partition("\n## ")[0]


def records(orders: Iterable[int] = ORDERS, *, fifo: bool = False) -> list[dict[str, Any]]:
    """On a FIFO queue, the even orders are one group, and the odd ones another."""
    messages = {n: Message("orders", "order.placed.v1", {"id": n, "order_id": n, "amount": 30}, message_group=n % 2) for n in orders}
    return [sqs_record(message, fifo=fifo) | {"messageId": str(n)} for n, message in messages.items()]


def waiting(trigger: Trigger) -> list[int]:
    return [int(record["messageId"]) for record in trigger.queue]


def test_the_guides_consumer_bills_a_duplicate_once(billing: Billing, load: Load) -> None:
    trigger = Trigger(load(INTRODUCTION)["handler"], records([42]) * 2)
    trigger.deliver()
    assert (billing.connection.execute("SELECT order_id, amount FROM invoice").fetchall(), waiting(trigger)) == ([(42, 30)], [])


@with_any_trigger
@pytest.mark.parametrize("example", FIRST_EXAMPLES)
def test_a_first_example_keeps_a_failing_message(example: str, reports_failures: bool, billing: Billing, load: Load) -> None:
    trigger = Trigger(load(FIRST_EXAMPLES[example])["handler"], records(), reports_failures)
    billing.connection.execute(REFUSE_ORDER_2)
    billing.deliver_during_fault(trigger)
    assert billing.invoices() == [1, *ORDERS[2:]]

    billing.connection.execute(ACCEPT_ORDER_2)
    billing.deliver_after_fault(trigger)


@with_any_trigger
@pytest.mark.parametrize("example", FIRST_EXAMPLES)
def test_a_first_example_keeps_a_failing_message_after_a_change_to_consume(
    example: str, reports_failures: bool, billing: Billing, load: Load
) -> None:
    handler = load(FIRST_EXAMPLES[example].replace("inbox.consume_events(", "inbox.consume("))["handler"]
    trigger = Trigger(handler, records(), reports_failures)
    billing.connection.execute(REFUSE_ORDER_2)
    billing.deliver_during_fault(trigger)


@pytest.mark.parametrize("example", FIRST_EXAMPLES)
def test_a_first_example_keeps_a_message_of_another_type(example: str, billing: Billing, load: Load) -> None:
    trigger = Trigger(load(FIRST_EXAMPLES[example])["handler"], records([1]))
    trigger.queue[0]["messageAttributes"]["message_type"]["stringValue"] = "order.placed.v2"
    trigger.deliver()
    assert (billing.invoices(), waiting(trigger)) == ([], [1])


@with_any_trigger
def test_the_guides_consumer_keeps_the_order_of_a_fifo_group(reports_failures: bool, billing: Billing, load: Load) -> None:
    trigger = Trigger(load(INTRODUCTION)["handler"], records(fifo=True), reports_failures)
    billing.connection.execute(REFUSE_ORDER_2)
    billing.deliver_during_fault(trigger)
    assert billing.invoices() == [1, 3, 5, 7, 9]

    billing.connection.execute(ACCEPT_ORDER_2)
    billing.deliver_after_fault(trigger)
    assert billing.invoices()[5:] == [2, 4, 6, 8, 10]


@with_any_trigger
def test_the_guides_consumer_keeps_what_does_not_fit_in_three_seconds(reports_failures: bool, billing: Billing, load: Load) -> None:
    trigger = Trigger(load(INTRODUCTION)["handler"], records(), reports_failures)
    billing.connection.execute("ALTER TABLE invoice ADD slow text DEFAULT pg_sleep(0.25)::text")
    billing.deliver_during_fault(trigger, timeout_seconds=3)
    assert len(billing.invoices()) < len(ORDERS)

    billing.connection.execute("ALTER TABLE invoice DROP slow")
    billing.deliver_after_fault(trigger)


@with_any_trigger
def test_the_guides_consumer_keeps_its_batch_while_the_database_is_down(reports_failures: bool, billing: Billing, load: Load) -> None:
    trigger = Trigger(load(INTRODUCTION)["handler"], records(ORDERS[:1]), reports_failures)
    trigger.deliver()  # The function now has an open connection.
    trigger.queue += records(ORDERS[1:])

    allow_connections = f"ALTER DATABASE {billing.connection.info.dbname} ALLOW_CONNECTIONS"
    servers.execute(servers.SERVER_URL, f"{allow_connections} false")
    try:
        billing.connection.execute(
            "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()"
        )
        billing.deliver_during_fault(trigger)
        assert billing.invoices() == [1]
    finally:
        servers.execute(servers.SERVER_URL, f"{allow_connections} true")
    billing.deliver_after_fault(trigger)


def test_with_the_setting_only_the_failing_message_comes_again(billing: Billing, load: Load) -> None:
    trigger = Trigger(load(INTRODUCTION, section("Report single failures"))["handler"], records(), reports_failures=True)
    billing.connection.execute(REFUSE_ORDER_2)
    trigger.deliver()
    assert (billing.invoices(), waiting(trigger)) == ([1, *ORDERS[2:]], [2])


@pytest.mark.parametrize(("keeps_order", "invoices"), [(True, [0]), (False, [0, 4])])
def test_only_powertools_fifo_processor_holds_a_group(keeps_order: bool, invoices: list[int], billing: Billing, load: Load) -> None:
    module, processor = load(INTRODUCTION), SqsFifoPartialProcessor() if keeps_order else BatchProcessor(EventType.SQS)
    billing.connection.execute(REFUSE_ORDER_2)
    event = {"Records": records([0, 2, 4], fifo=True)}
    process_partial_response(event, lambda record: module["inbox"].handle(record, module["bill"]), processor)
    assert billing.invoices() == invoices
