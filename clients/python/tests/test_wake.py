"""The thread that sends wakes."""

import asyncio
import gc
import os
import subprocess
import sys
import threading
import weakref
from collections.abc import Iterator
from email.message import Message
from http.server import BaseHTTPRequestHandler, HTTPServer
from queue import SimpleQueue
from typing import Any
from unittest import mock

import boto3
import pytest

from outbox_client import Outbox, flush, flush_after

from .cases import each_case
from .queues import Queue
from .servers import scratch_name


class ScriptedSqs(HTTPServer):
    """Records each request's headers, and answers only while `may_answer` is set."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.requests: SimpleQueue[Message] = SimpleQueue()
        self.may_answer = threading.Event()
        self.may_answer.set()


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        assert isinstance(self.server, ScriptedSqs)
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.requests.put(self.headers)
        self.server.may_answer.wait(30)
        self.send_response(200)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"{}")


@pytest.fixture
def scripted(monkeypatch: pytest.MonkeyPatch) -> Iterator[ScriptedSqs]:
    with ScriptedSqs() as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{server.server_port}")
        yield server
        server.may_answer.set()
        flush(timeout=30)
        server.shutdown()


def run_python(script: str, queue: Queue) -> str:
    environment = os.environ | {"OUTBOX_WAKE_QUEUE_URL": queue.url}
    return subprocess.run([sys.executable, "-c", script], env=environment, check=True, capture_output=True, text=True, timeout=60).stderr


@pytest.mark.parametrize(
    ("host", "region"),
    [
        ("sqs.eu-west-2.amazonaws.invalid", "eu-west-2"),
        ("vpce-1a-2b.sqs.us-gov-west-1.vpce.amazonaws.invalid", "us-gov-west-1"),
        ("ap-south-1.queue.amazonaws.invalid", "ap-south-1"),
        ("localhost.invalid", "us-east-1"),
    ],
)
def test_the_region_comes_from_the_url(scripted: ScriptedSqs, host: str, region: str) -> None:
    Outbox(wake_queue_url=f"https://{host}/1/{scratch_name()}").wake()
    assert f"/{region}/sqs/aws4_request" in scripted.requests.get(timeout=30)["Authorization"]


def test_a_wake_does_not_continue_lambdas_trace(scripted: ScriptedSqs, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_LAMBDA_FUNCTION_NAME", "shop")
    monkeypatch.setenv("_X_AMZN_TRACE_ID", "Root=1-5759e988-bd862e3fe1be46a994272793")
    Outbox(wake_queue_url=f"https://sqs.invalid/1/{scratch_name()}").wake()
    assert "X-Amzn-Trace-Id" not in scripted.requests.get(timeout=30)


def test_on_lambda_the_client_is_ready_before_the_first_wake(scripted: ScriptedSqs, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_LAMBDA_FUNCTION_NAME", "shop")
    outbox = Outbox(wake_queue_url=f"https://sqs.invalid/1/{scratch_name()}")
    monkeypatch.delattr(boto3, "Session")
    outbox.wake()
    flush(timeout=30)
    assert not scripted.requests.empty()


def test_an_applications_client_is_freed_with_its_outbox(queue: Queue) -> None:
    sqs = boto3.client("sqs", endpoint_url=os.environ["AWS_ENDPOINT_URL"])
    Outbox(wake_queue_url=queue.url, sqs=sqs).wake()
    assert queue.bodies() == ["wake"]
    for thread in threading.enumerate():
        if thread.name == "outbox-wake":
            thread.join()
    reference = weakref.ref(sqs)
    del sqs
    gc.collect()
    assert reference() is None


def test_an_async_handler_is_refused_because_it_would_run_after_the_flush() -> None:
    with pytest.raises(TypeError, match="async function"):
        flush_after(asyncio.sleep)


def test_a_stuck_queue_blocks_no_caller_and_later_wakes_share_one_request(scripted: ScriptedSqs) -> None:
    outbox = Outbox(wake_queue_url=f"https://sqs.invalid/1/{scratch_name()}")
    scripted.may_answer.clear()
    outbox.wake()
    scripted.requests.get(timeout=30)
    for _ in range(100):
        outbox.wake()
    flush(timeout=0.01)
    scripted.may_answer.set()
    flush(timeout=30)
    assert 1 <= scripted.requests.qsize() <= 3  # On a slow machine, a request may time out and be repeated.


def test_commits_share_a_pause_but_a_flush_does_not_wait_for_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("outbox_client._wake_rounds._PAUSE_SECONDS", 3600)
    sqs = mock.Mock()
    outbox = Outbox(wake_queue_url="https://sqs.invalid/1/wake", sqs=sqs)
    for n_rounds, n_commits in enumerate([1, 1, 10_000, 1], start=1):
        for _ in range(n_commits):
            outbox.wake()
        flush(timeout=30)
        assert sqs.send_message.call_count == n_rounds


@each_case("wakes")
def test_a_wake_names_its_source_and_an_invalid_name_only_warns_once(
    case: dict[str, Any], queue: Queue, sqs: Any, caplog: pytest.LogCaptureFixture
) -> None:
    outbox = Outbox(wake_queue_url=queue.url, sqs=sqs)
    for _ in range(2):
        outbox.for_source(case["source"]).wake()
    assert set(queue.bodies()) == {case["body"]} - {None}
    warning = "could not wake the relay, so messages wait for its timer: a source's name has 1 to 63 letters, digits, - and _"
    assert caplog.messages == ([] if case["body"] else [warning])


def test_the_source_comes_from_the_environment_unless_it_is_given(queue: Queue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OUTBOX_SOURCE", "acme")
    monkeypatch.setenv("OUTBOX_WAKE_QUEUE_URL", queue.url)
    for outbox in (Outbox(), Outbox(source=""), Outbox(source="globex"), Outbox().for_source(42)):
        outbox.wake()
    assert sorted(queue.bodies()) == ["wake", '{"source":"42"}', '{"source":"acme"}', '{"source":"globex"}']


def wake_during_a_send(sqs: mock.Mock, sources: list[str]) -> None:
    """These wakes all fall into the second round."""
    outbox = Outbox(wake_queue_url="https://sqs.invalid/1/wake", sqs=sqs)

    def wake_all(**_: object) -> None:
        for source in sources:
            outbox.for_source(source).wake()

    sqs.send_message.side_effect = wake_all
    outbox.for_source(sources[0]).wake()
    flush(timeout=30)
    flush(timeout=30)


def test_a_thousand_sources_get_one_wake_each_in_batches_even_after_a_refusal(caplog: pytest.LogCaptureFixture) -> None:
    sqs = mock.Mock()
    sqs.send_message_batch.side_effect = [{"Failed": [{"Code": "InternalError"}]}] + [{}] * 99
    wake_during_a_send(sqs, ["t0"] * 1000 + [f"t{n}" for n in range(1000)])
    batches = [call.kwargs["Entries"] for call in sqs.send_message_batch.call_args_list]
    assert [len(batch) for batch in batches] == [10] * 100
    assert {entry["MessageBody"] for batch in batches for entry in batch} == {f'{{"source":"t{n}"}}' for n in range(1000)}
    (warning,) = caplog.messages
    assert "InternalError" in warning


def test_an_outage_ends_a_round_early() -> None:
    sqs = mock.Mock()
    sqs.send_message_batch.side_effect = TimeoutError
    wake_during_a_send(sqs, [f"t{n}" for n in range(1000)])
    assert sqs.send_message_batch.call_count == 3


def test_an_outage_is_logged_once_and_fails_nobody(queue: Queue, sqs: Any, caplog: pytest.LogCaptureFixture) -> None:
    outbox = Outbox(wake_queue_url=f"{queue.url}-missing", sqs=sqs)
    for _ in range(2):
        outbox.wake()
        flush(timeout=30)
    (warning,) = caplog.messages
    assert "could not wake the relay" in warning and "NonExistentQueue" in warning
    assert f"queue '{queue.url.rpartition('/')[2]}-missing', set by OUTBOX_WAKE_QUEUE_URL" in warning


def test_a_lambda_handler_returns_or_raises_only_after_its_wake(queue: Queue, sqs: Any) -> None:
    outbox = Outbox(wake_queue_url=queue.url, sqs=sqs)

    @flush_after
    def handler(divisor: int) -> float:
        outbox.wake()
        return 1 / divisor

    assert handler(1) == 1
    assert len(sqs.receive_message(QueueUrl=queue.url)["Messages"]) == 1
    with pytest.raises(ZeroDivisionError):
        handler(0)
    assert len(sqs.receive_message(QueueUrl=queue.url)["Messages"]) == 1


def test_a_forked_child_wakes_and_both_processes_send_before_they_exit(queue: Queue) -> None:
    script = """
import os, outbox_client
outbox = outbox_client.Outbox()
outbox.wake()
outbox_client.flush(30)
outbox.wake()  # This wake is still pending when fork is called.
if os.fork() == 0:
    outbox.wake()
else:
    assert os.wait()[1] == 0
"""
    run_python(script, queue)
    assert queue.bodies() == ["wake"] * 3


def test_without_boto3_a_wake_only_warns(queue: Queue) -> None:
    log = run_python("import sys; sys.modules['boto3'] = None; import outbox_client; outbox_client.Outbox().wake()", queue)
    assert "boto3 is not installed" in log
