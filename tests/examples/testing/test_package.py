"""Tests of the package outbox_relay itself."""

import json
import os
import socket
import subprocess
import sys
import time
import uuid
from pathlib import Path
from typing import Any

import psycopg
import pytest
from outbox_relay import Relay, RelayError, find_program

DATABASE_URL = os.environ["TEST_DATABASE_URL"]


def relay_to(target: object, **changes: Any) -> Relay:
    usual: dict[str, Any] = {"database_url": DATABASE_URL, "endpoint_url": os.environ["AWS_ENDPOINT_URL"]}
    return Relay(destinations={"orders": target}, **(usual | changes))


def enqueue(destination: str = "orders", payload: str = "{}") -> None:
    with psycopg.connect(DATABASE_URL) as db:
        db.execute("SELECT outbox.enqueue(%s, 'order.placed', %s::text)", [destination, payload])


def test_the_relay_publishes_in_the_background_and_can_be_restarted(outbox_relay: Relay, sqs: Any, queue_url: str) -> None:
    with pytest.raises(RelayError, match="already running"):
        outbox_relay.start()
    with pytest.raises(RelayError, match="stop the relay"):
        outbox_relay.reset()
    outbox_relay.stop()
    enqueue()
    outbox_relay.start()
    assert sqs.receive_message(QueueUrl=queue_url, WaitTimeSeconds=20)["Messages"]


def test_neither_a_variable_nor_a_queue_url_overrides_the_endpoint(sqs: Any, queue_url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        elsewhere = f"http://127.0.0.1:{closed.getsockname()[1]}"
        monkeypatch.setenv("AWS_ENDPOINT_URL_SQS", elsewhere)
        monkeypatch.setenv("OUTBOX_ENABLED", "false")
        relay = relay_to("/".join([elsewhere, *queue_url.split("/")[-2:]]))
        relay.migrate()
        enqueue()
        relay.drain()
    assert sqs.receive_message(QueueUrl=queue_url)["Messages"]


@pytest.mark.parametrize("url", ["", "localhost:4566", "https://sqs.eu-west-1.AmazonAWS.invalid"])
def test_an_endpoint_that_is_not_an_emulator_is_refused(url: str) -> None:
    with pytest.raises(ValueError, match="emulator"):
        relay_to("unused", endpoint_url=url)


def test_aws_settings_are_refused() -> None:
    with pytest.raises(ValueError, match="AWS_PROFILE"):
        relay_to("unused", settings={"AWS_PROFILE": "other"})


def test_settings_may_be_numbers_or_in_upper_case(queue_url: str) -> None:
    with relay_to(queue_url, settings={"OUTBOX_LOG_LEVEL": "WARN", "OUTBOX_MAX_ATTEMPTS": 1}, timeout_seconds=20) as relay:
        relay.drain()


def test_the_relay_stops_when_its_test_process_is_killed(queue_url: str) -> None:
    script = """
import sys, outbox_relay
with outbox_relay.Relay(database_url=sys.argv[1], endpoint_url=sys.argv[2], destinations={"orders": sys.argv[3]}):
    print("started", flush=True)
    input()
"""
    command = [sys.executable, "-c", script, DATABASE_URL, os.environ["AWS_ENDPOINT_URL"], queue_url]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as tests:
        assert tests.stdout and tests.stdout.readline() == b"started\n"
        wait_for_relay(is_connected=True)
        tests.kill()
    wait_for_relay(is_connected=False)


def wait_for_relay(*, is_connected: bool) -> None:
    query = "SELECT count(*) > 0 FROM pg_stat_activity WHERE datname = current_database() AND application_name LIKE 'outbox%'"
    deadline = time.monotonic() + 30
    with psycopg.connect(DATABASE_URL, autocommit=True) as db:
        while db.execute(query).fetchone() != (is_connected,):
            assert time.monotonic() < deadline
            time.sleep(0.05)


def test_drain_reports_a_dead_message_once(queue_url: str) -> None:
    with relay_to({"target": queue_url, "max_bytes": 1024}) as relay:
        enqueue(payload="1" * 2000)
        with pytest.raises(RelayError, match="dead messages"):
            relay.drain()
        relay.drain()


def test_drain_names_an_unknown_destination(outbox_relay: Relay) -> None:
    enqueue("invoices")
    with pytest.raises(RelayError, match="1 message for invoices"):
        outbox_relay.drain()
    outbox_relay.run("discard", "--pending", "--destination", "invoices", "--reason", "test", "--yes")


def test_reset_clears_what_an_earlier_test_left(outbox_relay_config: Relay, sqs: Any, queue_url: str) -> None:
    relay = outbox_relay_config
    enqueue(payload="1" * 2000)
    with pytest.raises(RelayError, match="dead messages"):
        relay_to({"target": queue_url, "max_bytes": 1024}).drain()
    enqueue()
    enqueue("-misspelt")
    relay.run("pause", "--reason", "test")
    relay.run("pause", "idle", "--reason", "test", "--operator", "dana", "--yes")
    with psycopg.connect(DATABASE_URL) as db:
        db.execute("SELECT outbox.enqueue('later', 'order.placed', '{}', available_at => now() + interval '1 hour')")
        db.execute("INSERT INTO outbox.destination (name) VALUES ('orders') ON CONFLICT DO NOTHING")
        db.execute("UPDATE outbox.destination SET breaker_opened_at = now(), probe_at = now() + interval '1 hour' WHERE name = 'orders'")

    relay.reset()

    status = json.loads(relay.run("status", "--output", "json"))
    assert status["destinations"] == status["pauses"] == status["breakers"] == []
    enqueue(payload="2")
    relay.drain()
    assert [message["Body"] for message in sqs.receive_message(QueueUrl=queue_url, MaxNumberOfMessages=10)["Messages"]] == ["2"]


def test_an_inherited_outbox_via_is_ignored(queue_url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OUTBOX_VIA", "shop-admin")
    relay = relay_to(queue_url)
    relay.reset()
    with relay:
        relay.drain()


def test_a_failed_start_shows_the_cause() -> None:
    with pytest.raises(RelayError, match="neither a URL nor an ARN"):
        relay_to("orders").start()


def test_stop_reports_a_relay_that_has_failed(queue_url: str) -> None:
    relay = relay_to(queue_url, settings={"OUTBOX_SCHEMA": uuid.uuid4().hex, "OUTBOX_LOG_LEVEL": "error"})
    relay.start()
    with pytest.raises(RelayError, match="outbox migrate"):
        relay.stop()


def test_the_installed_program_is_preferred_to_the_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "outbox").touch(0o755)
    info = tmp_path / "site" / "outbox_relay-1.dist-info"
    info.mkdir(parents=True)
    (info / "RECORD").write_text("../outbox,,\n")
    monkeypatch.syspath_prepend(info.parent)
    assert find_program() == str(tmp_path / "outbox")

    (tmp_path / "outbox").unlink()
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(RelayError, match="install the outbox_relay wheel"):
        find_program()
