"""The Django app: its migrations, checks and hooks."""

import io
import json
import sys
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta
from typing import Any
from unittest import mock

import pytest
from django.core import checks
from django.core.management import call_command
from django.core.serializers.json import DjangoJSONEncoder
from django.core.signals import request_finished
from django.db import connections
from django.db.migrations.loader import MigrationLoader
from django.test import TransactionTestCase, override_settings
from django.utils.connection import ConnectionProxy
from django.utils.translation import gettext_lazy

from outbox_client import SCHEMA_VERSION, NotInTransaction, Outbox, SetupError, install_sql, upgrade_sql

from . import servers
from .clients import DjangoClient
from .project import output_of
from .queues import Queue


@pytest.fixture
def project(empty_url: str) -> Iterator[DjangoClient]:
    with closing(DjangoClient(empty_url, False)) as client:
        yield client


def assert_up_to_date(url: str, **environment: str) -> None:
    assert "up to date" in output_of("outbox", "migrate", "--check", OUTBOX_DATABASE_URL=url, **environment)


def manage(project: DjangoClient, *command: str, **options: Any) -> None:
    call_command(*command, database=project.alias, stdout=io.StringIO(), **options)


def problems(*clients: DjangoClient) -> list[str | None]:
    return [found.id for found in checks.run_checks(databases=[client.alias for client in clients])]


def test_django_has_a_migration_for_the_latest_schema_version() -> None:
    ((_, last),) = MigrationLoader(None).graph.leaf_nodes("outbox_client")
    assert last.endswith(f"_schema_{SCHEMA_VERSION}")


def test_django_installs_the_outbox_and_keeps_it_when_going_back(project: DjangoClient, empty_url: str) -> None:
    with override_settings(OUTBOX_SCHEMA="100% mine"):
        assert problems(project) == []
        for target in ([], ["outbox_client", "zero"], []):
            manage(project, "migrate", *target)
            assert_up_to_date(empty_url, OUTBOX_SCHEMA="100% mine")
        assert problems(project) == []
    assert problems(project) == ["outbox_client.W002"]
    servers.execute(empty_url, 'ALTER SCHEMA "100% mine" RENAME TO outbox')
    assert problems(project) == ["outbox_client.W002"]


def test_sqlmigrate_prints_the_install_and_changes_nothing(project: DjangoClient, empty_url: str) -> None:
    sql = call_command("sqlmigrate", "outbox_client", "0001", database=project.alias, stdout=io.StringIO())
    with pytest.raises(SetupError), project.transaction():
        project.call("enqueue", "orders", "t", {})
    servers.execute(empty_url, str(sql))
    assert_up_to_date(empty_url)


def test_sqlmigrate_prints_an_upgrade_for_a_later_migration(project: DjangoClient) -> None:
    sql = call_command("sqlmigrate", "outbox_client", "0002", database=project.alias, stdout=io.StringIO())
    assert upgrade_sql(19)[0].strip() in str(sql)


def test_djangos_checks_leave_an_open_transaction_alone(project: DjangoClient) -> None:
    with project.transaction():
        assert problems(project) == []
        project.execute("SELECT 1")


def test_functions_choose_the_schema_and_the_source_of_each_connection(project: DjangoClient, empty_url: str, queue: Queue) -> None:
    with project.configured(schema=lambda it: f"{it.alias}_outbox", source=lambda it: it.alias, wake_queue_url=queue.url):
        manage(project, "migrate")
        assert problems(project) == []
        with project.transaction():
            project.call("enqueue", "orders", "t", {})
        project.helper("assert_enqueued")
    assert_up_to_date(empty_url, OUTBOX_SCHEMA=f"{project.alias}_outbox")
    assert queue.bodies() == [f'{{"source":"{project.alias}"}}']


def test_djangos_checks_find_an_invalid_source(project: DjangoClient) -> None:
    with project.configured(source="not valid"):
        assert problems() == ["outbox_client.W004"]


def test_a_tenants_outbox_writes_to_its_own_schema(project: DjangoClient, empty_url: str) -> None:
    for schema in ("outbox", "acme"):
        servers.execute(empty_url, install_sql(schema=schema))
    outbox = Outbox()
    with project.transaction():
        outbox.for_source("acme", schema="acme").enqueue(project.connection, "orders", "of_acme", {})
        outbox.enqueue(project.connection, "orders", "shared", {})
    assert project.helper("assert_enqueued").message_type == "shared"
    with project.configured(schema="acme"):
        assert project.helper("assert_enqueued").message_type == "of_acme"


def test_the_advice_for_a_missing_outbox_deletes_no_message(project: DjangoClient) -> None:
    manage(project, "migrate")
    with project.transaction():
        project.call("enqueue", "orders", "t", {})
    with override_settings(OUTBOX_SCHEMA="absent"):
        (warning,) = checks.run_checks(databases=[project.alias])
    assert "migrate outbox_client zero" in str(warning.hint) and "deletes no message" in str(warning.hint)
    manage(project, "migrate", "outbox_client", "zero")
    manage(project, "migrate")
    project.helper("assert_enqueued")


@pytest.mark.parametrize(
    ("apps", "advice"),
    [
        ([], 'so add "outbox_client.django" to INSTALLED_APPS'),
        (["outbox_client"], 'so add "outbox_client.django" to INSTALLED_APPS'),
        (["outbox_client.django"], "so run the migrations"),
        (["outbox_client.django.apps.OutboxConfig"], "so run the migrations"),
    ],
)
def test_a_missing_outbox_names_the_app_unless_it_is_installed(project: DjangoClient, apps: list[str], advice: str) -> None:
    with override_settings(INSTALLED_APPS=apps), pytest.raises(SetupError, match=advice), project.transaction():
        project.call("enqueue", "orders", "t", {})


def test_lazy_text_and_durations_are_written_as_django_writes_them(owner_url: str, owner: Any) -> None:
    values = [gettext_lazy("Placed"), timedelta(0), timedelta(days=1, seconds=7384, microseconds=50), timedelta(seconds=-1.5)]
    payload = {"values": values, "at": datetime(2030, 1, 2, microsecond=123456, tzinfo=UTC)}
    with closing(DjangoClient(owner_url, False)) as client, client.transaction():
        client.call("enqueue", "orders", "t", payload)
        stored = client.helper("assert_enqueued", payload=payload).payload
    assert stored["values"] == json.loads(json.dumps(values, cls=DjangoJSONEncoder))
    assert stored["at"] == "2030-01-02T00:00:00.123456+00:00"  # Django's encoder would cut it to milliseconds.


def test_django_upgrades_an_outbox_that_it_did_not_install(project: DjangoClient, empty_url: str) -> None:
    # The upgrade would admit every login that may connect, and other tests could then not drop theirs.
    servers.execute(empty_url, "DO $$ BEGIN EXECUTE format('REVOKE CONNECT ON DATABASE %I FROM PUBLIC', current_database()); END $$")
    for version in range(1, 16):
        (file,) = (servers.CHECKOUT / "sql/migrations").glob(f"V{version}__*.sql")
        servers.execute(empty_url, file.read_text("utf-8"))
    project.execute("SELECT outbox.enqueue('orders', 'old', '{}')")
    with pytest.raises(SetupError, match="too old"), project.transaction():
        project.call("cancel", 1)
    manage(project, "migrate")
    assert_up_to_date(empty_url)
    project.helper("assert_enqueued", "orders", "old")


def end_a_committing_test(project: DjangoClient) -> None:
    case: Any = type("Case", (TransactionTestCase,), {"databases": {project.alias}})()
    case._fixture_teardown()


def test_django_installs_without_migrations_and_only_a_tests_flush_empties_the_outbox(project: DjangoClient) -> None:
    end_a_committing_test(project)  # There is no outbox yet.
    with override_settings(MIGRATION_MODULES={"outbox_client": None}):
        manage(project, "migrate")
    with project.transaction():
        project.call("enqueue", "orders", "t", {})
    manage(project, "flush", "--no-input")
    project.helper("assert_enqueued")
    end_a_committing_test(project)
    project.helper("assert_not_enqueued")


def test_djangos_checks_accept_a_producer_or_a_consumer(owner_url: str) -> None:
    for role in ("outbox_producer", "outbox_consumer"):
        with servers.login(owner_url, role) as url, closing(DjangoClient(url, False)) as client:
            assert problems(client) == []


def test_djangos_checks_name_both_grants_for_a_login_that_is_not_admitted(owner_url: str) -> None:
    with servers.login(owner_url, "outbox_producer", is_admitted=False) as url, closing(DjangoClient(url, False)) as client:
        (warning,) = checks.run_checks(databases=[client.alias])
        assert warning.hint == "GRANT outbox_producer TO your_login; GRANT USAGE ON SCHEMA outbox TO your_login"


def test_djangos_default_connection_may_be_passed_as_it_is_imported(owner_url: str, owner: Any) -> None:
    with closing(DjangoClient(owner_url, False)) as client, client.transaction():
        Outbox().enqueue(ConnectionProxy(connections, client.alias), "orders", "t", {})
        client.helper("assert_enqueued")


def test_a_library_may_put_its_own_parameter_before_ours_as_pgtrigger_does(owner_url: str, owner: Any) -> None:
    def prefixed(execute: Any, sql: str, values: Any, *rest: Any) -> Any:
        return execute(f"WITH ignored AS (SELECT %s) {sql}", ["theirs", *values], *rest)

    with closing(DjangoClient(owner_url, False)) as client, client.transaction():
        with client.connection.execute_wrapper(prefixed):
            client.call("enqueue", "orders", "t", {})
        client.helper("assert_enqueued", "orders", "t")


def test_djangos_checks_find_bad_settings_and_a_missing_grant(owner_url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with servers.login(owner_url) as url, closing(DjangoClient(url, False)) as stranger:
        assert problems(stranger) == ["outbox_client.W001"]
        monkeypatch.setitem(sys.modules, "boto3", None)
        with override_settings(OUTBOX_SCHEMA="it's", OUTBOX_WAKE_QUEUE_URL="arn:aws:sqs:us-east-1:1:wake"):
            assert problems(stranger) == ["outbox_client.E002", "outbox_client.E003", "outbox_client.E004"]
    with mock.patch("django.db.connections.all", return_value=[mock.Mock(vendor="sqlite")]):
        assert problems() == ["outbox_client.W005"]


@pytest.mark.parametrize(
    ("names", "hints"),
    [
        (["OUTBOX_WAKE_QUEUE"], ["Did you mean OUTBOX_WAKE_QUEUE_URL?"]),
        (["OUTBOX_WAKE_URL"], ["Did you mean OUTBOX_WAKE_QUEUE_URL?"]),
        (["OUTBOX_SHEMA"], ["Did you mean OUTBOX_SCHEMA?"]),
        (["OUTBOX_SCHEMA", "OUTBOX_SCHEMA_OWNER", "OUTBOX_SCHEMAS"], []),
        (["OUTBOX_DATABASE_URL", "OUTBOX_DESTINATIONS", "OUTBOX_CACHE", "OUTBOX_SCHEDULE", "INBOX_SCHEMA", "ORDERS_QUEUE_URL"], []),
    ],
)
def test_djangos_checks_find_only_near_misses_of_our_settings(names: list[str], hints: list[str]) -> None:
    with override_settings(**dict.fromkeys(names, "x")):
        assert [found.hint for found in checks.run_checks() if found.id == "outbox_client.W003"] == hints


def test_on_lambda_a_django_request_ends_only_after_its_wake(
    owner_url: str, queue: Queue, sqs: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    with closing(DjangoClient(owner_url, False)) as client, client.configured(wake_queue_url=queue.url):
        with client.transaction():
            client.call("enqueue", "orders", "t", {})
        assert queue.bodies() == ["wake"]  # Building the SQS client could outlast the flush on a busy machine.
        monkeypatch.setenv("AWS_LAMBDA_FUNCTION_NAME", "shop")
        with client.transaction():
            client.call("enqueue", "orders", "t", {})
        request_finished.send(None)
        assert len(sqs.receive_message(QueueUrl=queue.url)["Messages"]) == 1


def test_django_loads_boto3_before_the_first_transaction_unless_gevent_is_installed(queue: Queue) -> None:
    script = """
import sys, django, django.conf
sys.modules["gevent"] = sys.modules["eventlet"] = None
django.conf.settings.configure(INSTALLED_APPS=["outbox_client.django"])
django.setup()
print("boto3" in sys.modules)
"""
    assert output_of(sys.executable, "-c", script, OUTBOX_WAKE_QUEUE_URL=queue.url) == "True\n"


def test_the_refusal_names_using_and_the_database_whose_block_is_open(owner_url: str) -> None:
    with closing(DjangoClient(owner_url, False)) as first, closing(DjangoClient(owner_url, False)) as second:
        with pytest.raises(NotInTransaction, match=rf"transaction.atomic\(using='{first.alias}'\) around both"):
            first.call("enqueue", "orders", "t", {})
        with second.transaction(), pytest.raises(NotInTransaction, match=rf"is for the database '{first.alias}'.*using='{second.alias}'"):
            first.call("enqueue", "orders", "t", {})
