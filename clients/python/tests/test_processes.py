"""Wakes in processes that fork, exit, patch the standard library or fake the clock."""

import os
import socket
import subprocess
import sys
from pathlib import Path
from urllib.request import urlopen

import pytest

from .project import output_of
from .queues import Queue

# A slow queue, so that a process that doesn't wait loses its wake. It prints each wake's source.
SLOW_QUEUE = """
import atexit, json, multiprocessing, os, sys, threading, time, types
from outbox_client import Outbox, flush

class SlowSqs:
    def send_message(self, QueueUrl, MessageBody):
        time.sleep(0.05)
        os.write(1, json.loads(MessageBody)["source"].encode() + b" ")

def wake(source):
    outbox.for_source(source).wake()

outbox = Outbox(wake_queue_url="https://sqs.invalid/1/wake", sqs=SlowSqs())
"""


def woken_by(script: str, *, first: str = "") -> list[str]:
    return output_of("timeout", "60", sys.executable, "-c", first + SLOW_QUEUE + script).split()


ENDINGS = {
    "the script ends": "wake('job')",
    "os._exit": "wake('job'); os._exit(0)",
    "a fork for each job": "if os.fork() == 0: wake('job'); os._exit(7)\nassert os.wait()[1] == 7 << 8",
    "a child process": "multiprocessing.get_context('fork').Process(target=wake, args=['job']).start()",
    "a pool kills its workers": "with multiprocessing.get_context('fork').Pool(1) as pool: pool.map(wake, ['job'])",
    "a thread outlives the script": "threading.Thread(target=lambda: (threading.main_thread().join(), wake('job'))).start()",
    "no thread can start": "threading.stack_size(2**60); wake('job')",
}


@pytest.mark.parametrize("ending", ENDINGS)
def test_the_wake_is_sent_before_the_process_ends(ending: str) -> None:
    assert woken_by(ENDINGS[ending]) == ["job"]


@pytest.mark.parametrize("patch", ["", "from gevent import monkey; monkey.patch_all()"])
def test_a_commit_in_the_last_exit_handler_wakes(patch: str) -> None:
    assert woken_by("wake('job')", first=patch + "\nimport atexit; atexit.register(lambda: wake('late'))") == ["job", "late"]


def test_the_process_exits_while_a_daemon_thread_keeps_committing() -> None:
    script = """
def commit_forever():
    while True:
        wake("job")
        time.sleep(0.001)

wake("job")
threading.Thread(target=commit_forever, daemon=True).start()
"""
    assert set(woken_by(script)) == {"job"}


def test_os_exit_is_wrapped_only_for_a_wake_queue_and_can_still_be_pickled() -> None:
    first = "import os, pickle, posix, outbox_client; outbox_client.Outbox().wake(); assert os._exit is posix._exit"
    woken_by("assert pickle.loads(pickle.dumps(os._exit)) is os._exit", first=first)


def test_a_child_wakes_after_a_fork_that_skips_pythons_hooks() -> None:
    script = """
import ctypes
sys.setswitchinterval(60)  # Otherwise the child could inherit a request for the interpreter's lock.
sending, forked, send = threading.Event(), threading.Event(), SlowSqs.send_message
SlowSqs.send_message = lambda *_, **__: (sending.set(), forked.wait())
wake("parent")
sending.wait()
SlowSqs.send_message = send
if ctypes.PyDLL(None).fork() == 0:
    wake("child")
    os._exit(0)
os.wait()
forked.set()
"""
    assert woken_by(script) == ["child"]


def test_a_forked_child_does_not_continue_its_parents_greenlet() -> None:
    script = "wake('parent')\nif os.fork() == 0: wake('child'); os._exit(0)\nos.wait()"
    assert woken_by(script, first="from gevent import monkey; monkey.patch_all()") == ["parent", "child"]


def test_uwsgis_master_starts_no_thread_and_a_worker_without_threads_waits() -> None:
    script = """
sys.modules["uwsgi"] = types.SimpleNamespace(worker_id=lambda: 0, has_threads=1)
wake("master")
assert threading.active_count() == 1
sys.modules["uwsgi"] = types.SimpleNamespace(worker_id=lambda: 1, has_threads=0)
wake("worker")
print("response", flush=True)
"""
    assert woken_by(script) == ["master", "worker", "response"]


@pytest.mark.parametrize(
    "clock",
    [
        "from freezegun import configure, freeze_time as fake; configure(default_ignore_list=['nothing'])",
        "import freezegun; fake = lambda day: freezegun.freeze_time(day, auto_tick_seconds=3600)",
        "import time_machine; fake = lambda day: time_machine.travel(day, tick=False)",
    ],
    ids=["freezegun", "freezegun with ticks", "time-machine"],
)
def test_a_fake_clock_neither_delays_wakes_nor_changes_a_timeout(clock: str) -> None:
    script = """
for day in ("2090-01-01", "2001-01-01"):
    with fake(day):
        wake(day)
        flush(30)
sending, may_answer = threading.Event(), threading.Event()
SlowSqs.send_message = lambda *_, **__: (sending.set(), may_answer.wait())
wake("without-flush")
sending.wait()
with fake("2001-01-01"):
    flush(0.01)
may_answer.set()
"""
    assert woken_by(script, first=clock) == ["2090-01-01", "2001-01-01"]


GEVENT_APP = """
import celery, django.conf, outbox_client.celery
django.conf.settings.configure()
outbox_client.celery.use_django(celery.Celery())
outbox = outbox_client.Outbox()
outbox.for_source("preload").wake()

def application(environ, start_response):
    outbox.wake()
    from urllib3.util import create_urllib3_context
    create_urllib3_context()
    start_response("200 OK", [])
    return [b"TLS works"]
"""


def test_wakes_and_tls_work_in_a_preloaded_gevent_worker(tmp_path: Path, queue: Queue) -> None:
    (tmp_path / "app.py").write_text(GEVENT_APP)
    environment = os.environ | {"OUTBOX_WAKE_QUEUE_URL": queue.url, "HOME": str(tmp_path)}
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = ["gunicorn", "app", "--worker-class=gevent", "--preload", f"--bind=fd://{listener.fileno()}", "--graceful-timeout=0"]
        with subprocess.Popen(command, cwd=tmp_path, env=environment, pass_fds=[listener.fileno()]) as server:
            try:
                with urlopen(f"http://127.0.0.1:{listener.getsockname()[1]}", timeout=60) as response:
                    assert response.read() == b"TLS works"
                assert {message["Body"] for message in queue.take(at_least=2)} == {'{"source":"preload"}', "wake"}
            finally:
                server.terminate()
